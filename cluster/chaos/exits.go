package chaos

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/base/nodelog"
	"github.com/meridian-kms/meridian/cluster/internal/tools/exits"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/region/layout"
)

// An exitChecker runs the checker "exits" on real processes. It is safe for concurrent use.
type exitChecker struct {
	dir   layout.Dir
	since time.Time

	mu     sync.Mutex
	byNode map[string]clients.Verdict
}

func newExitChecker(dir layout.Dir) *exitChecker {
	return &exitChecker{dir: dir, since: time.Now(), byNode: map[string]clients.Verdict{}}
}

// read searches the logs of some nodes, and remembers each node's first crash.
func (e *exitChecker) read(nodes []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, node := range nodes {
		if e.byNode[node].Violation == "" {
			e.byNode[node] = exits.Check(e.dir, node, e.since)
		}
	}
}

// verdicts returns a verdict for each node that did not pass, or else one for all nodes.
func (e *exitChecker) verdicts() (failed []clients.Verdict) {
	file, err := layout.ReadCluster(e.dir)
	if err != nil {
		return []clients.Verdict{{Judge: exits.Name, Unit: "nodes", Undecided: err.Error()}}
	}
	here, remote := nodelog.Nodes(e.dir, file, faultlog.History{}, e.since)
	e.read(here)

	e.mu.Lock()
	defer e.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(e.byNode)) {
		if v := e.byNode[node]; !v.OK() {
			failed = append(failed, v)
		}
	}
	if len(failed) > 0 {
		return failed
	}
	passed := clients.Verdict{Judge: exits.Name, Checked: len(e.byNode), Unit: "nodes"}
	for _, node := range remote {
		passed.Notes = append(passed.Notes, "unjudged: the log of "+node+" is on another machine")
	}
	return []clients.Verdict{passed}
}
