package client

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// An auditGap is a place in a node's audit log where records may be missing.
type auditGap struct {
	node  string
	cause string
	ended bool // the lost records, if any, are older than every record that is still to be read
}

// auditGaps collects the notices of lost records that a query's filter hides, so that the user can be warned.
type auditGaps struct {
	key     string // the query's key, if any
	keySeen bool
	gaps    []auditGap
}

// observe must be called, in order of time, with every record that a [lineFilter] passes.
func (g *auditGaps) observe(r *audit.Record) {
	e := &r.Event
	node := e.Meridian.Node
	at := time.UnixMilli(e.Meridian.TimeMillis).UTC().Format(time.RFC3339)
	switch {
	case e.Name == "AuditLogInterrupted": // has the time of the last record before the gap
		g.gaps = append(g.gaps, auditGap{node: node, cause: "was interrupted by a crash after " + at})
	case e.Name == "AuditRecordsLost": // written after the gap
		g.gaps = append(g.gaps, auditGap{node: node, cause: "dropped records before " + at, ended: true})
	case e.Identity.InvokedBy == "": // a client's request, so the node is running again
		for i := range g.gaps {
			if g.gaps[i].node == node {
				g.gaps[i].ended = true
			}
		}
	}
	if g.key == "" || g.keySeen || !r.Concerns(g.key) {
		return
	}
	g.keySeen = true
	if e.Name == "CreateKey" { // an earlier gap cannot have held a use of this key
		g.gaps = slices.DeleteFunc(g.gaps, func(gap auditGap) bool { return gap.ended })
	}
}

// A lineFilter selects the lines of one audit log that a query must decode: those that contain a text, and those that
// auditGaps needs. The latter are the notices of lost records, and the first request of each run of the node.
type lineFilter struct {
	mention []byte
	running bool // a client's request has followed the start of the log and its last interruption
}

func (f *lineFilter) wanted(line []byte) bool {
	const notice = `"eventName":"Audit` // AuditLogInterrupted or AuditRecordsLost
	return !f.running || bytes.Contains(line, f.mention) || bytes.Contains(line, []byte(notice))
}

// observe must be called with the record of each wanted line.
func (f *lineFilter) observe(r *audit.Record) {
	switch {
	case r.Event.Name == "AuditLogInterrupted":
		f.running = false
	case r.Event.Name != "AuditRecordsLost" && r.Event.Identity.InvokedBy == "":
		f.running = true
	}
}

// warn reports the gaps that were observed since the last call, in one line.
func (g *auditGaps) warn(note func(string, ...any)) {
	if len(g.gaps) == 0 {
		return
	}
	latest := g.gaps[len(g.gaps)-1]
	others := ""
	if len(g.gaps) > 1 {
		others = fmt.Sprintf(" (the latest of %d gaps, which `meridian audit` shows without a filter)", len(g.gaps))
	}
	gap := escape.Sprintf("the audit log of %s %s", latest.node, latest.cause)
	note("warning: these records may be incomplete: %s%s", gap, others)
	g.gaps = nil
}

// warnUnclosedLogs reports the Region's audit logs whose node crashed and has not started since. Such a log has
// no AuditLogInterrupted record, because the next start writes that. dirs is the result of auditDirs.
func (c *Client) warnUnclosedLogs(r *layout.Region, dirs []string) {
	for i, dir := range dirs {
		mayRun := false
		if i < len(r.Nodes) {
			mayRun = r.Nodes[i].Remote || process.Node(c.Dir, r.Nodes[i].Name).Alive()
		}
		if !mayRun && audit.IsOpen(dir) {
			c.Note("warning: these records may be incomplete: the audit log in %s was interrupted at its end", dir)
		}
	}
}
