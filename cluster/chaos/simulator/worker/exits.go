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
func (sim *simulation) nodeFailed(name string, err error) {
	sim.logFault(name, "the node exited: "+err.Error())
	sim.checkExit(name, "exited by itself", err)
}

// startFailed judges a node that could not start. The other nodes often hide that from the clients, and a later
// replacement of the node would destroy the evidence.
func (sim *simulation) startFailed(name string, err error) {
	sim.logFault(name, "the node cannot start: "+err.Error())
	sim.checkExit(name, "could not start, although no fault had damaged its disk", err)
}

// recovered judges a panic from which a node or, if name is empty, the gateway has recovered.
func (sim *simulation) recovered(name string, p *nodelog.Panic) {
	sim.checkExit(name, "recovered from a panic", errors.New(p.Value), p.Excerpt()...)
}

func (sim *simulation) checkExit(name, what string, err error, excerpt ...string) {
	subject := "node " + name
	if name == "" {
		subject = "the gateway"
	}
	id := sim.nodeID(name)
	sim.mu.Lock()
	defer sim.mu.Unlock()
	switch kind := sim.broken[name].Kind; {
	case kind == hungDisk:
		sim.situations[simulator.ExitOnHungDisk]++
	case kind == fullDisk && layout.IsDiskFull(err):
	case kind == failingDisk && isIOError(err):
	case kind == corrupt || sim.damaged[id]:
	case sim.exits.Violation == "":
		sim.exitedAt = time.Since(sim.began)
		text := strings.ReplaceAll(err.Error(), sim.dir, "")
		sim.exits.Violation = fmt.Sprintf("at %.3f s, %s %s: %s", sim.exitedAt.Seconds(), subject, what, text)
		sim.exits.Notes = append(sim.exits.Notes, exits.Quote(excerpt)...)
		sim.stopLoad()
	}
}

// nodeID returns the ID of the node that has the given name now, or "". A replacement gets a new one.
func (sim *simulation) nodeID(name string) string {
	file, err := layout.ReadCluster(sim.clusterDir())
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
