package main

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/check/exits"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file is the checker "exits": a node may exit, panic or fail to start only because of a bad disk or a damaged
// file, and its error must name that cause.

// nodeFailed judges a node's exit.
func (w *simulation) nodeFailed(name string, err error) {
	w.logFault(name, "the node exited: "+err.Error())
	w.checkExit(name, "exited by itself", err)
}

// startFailed judges a node that could not start. The other nodes often hide that from the clients, and a later
// replacement of the node would destroy the evidence.
func (w *simulation) startFailed(name string, err error) {
	w.logFault(name, "the node cannot start: "+err.Error())
	w.checkExit(name, "could not start, although no fault had damaged its disk", err)
}

// recovered judges a panic from which a node or, if name is empty, the gateway has recovered.
func (w *simulation) recovered(name string, p *nodelog.Panic) {
	w.checkExit(name, "recovered from a panic", errors.New(p.Value), p.Excerpt()...)
}

func (w *simulation) checkExit(name, what string, err error, excerpt ...string) {
	subject := "node " + name
	if name == "" {
		subject = "the gateway"
	}
	id := w.nodeID(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch kind := w.broken[name].Kind; {
	case kind == hungDisk:
		w.situations[simulator.ExitOnHungDisk]++
	case kind == fullDisk && layout.IsDiskFull(err):
	case kind == failingDisk && isIOError(err):
	case kind == corrupt || w.damaged[id]:
	case w.exits.Violation == "":
		w.exitedAt = time.Since(w.began)
		text := strings.ReplaceAll(err.Error(), w.dir, "")
		w.exits.Violation = fmt.Sprintf("at %.3f s, %s %s: %s", w.exitedAt.Seconds(), subject, what, text)
		w.exits.Notes = append(w.exits.Notes, exits.Quote(excerpt)...)
		w.stopLoad()
	}
}

// nodeID returns the ID of the node that has the given name now, or "". A replacement gets a new one.
func (w *simulation) nodeID(name string) string {
	file, err := layout.ReadCluster(w.clusterDir())
	if err != nil {
		return ""
	}
	if n, ok := file.Node(name); ok {
		return n.ID
	}
	return ""
}

// isIOError also checks the text, because Pebble formats some errors instead of wrapping them.
func isIOError(err error) bool {
	return errors.Is(err, syscall.EIO) || strings.Contains(err.Error(), syscall.EIO.Error())
}
