package main

import (
	"cmp"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/seeded"
)

// Computing takes no virtual time, so a starved processor is modeled as stalls. They happen where a goroutine is
// about to take a lock, which also opens the races between two critical sections that no blocking call separates.
const (
	locksPerStall     = 20 // a goroutine stalls at one lock in this many
	stallsPerFullStop = 10 // one stall in this many stops all goroutines of the node, at their next lock
)

// processors starves nodes of CPU time. It needs no lock, because the patched runtime runs one goroutine at a time.
type processors struct {
	nodes   map[seeded.Group]string // the node to which each group of goroutines belongs
	starved slowdowns               // by the fault
	busy    *slowdown               // affects all other nodes; nil if the trial's tuning has no stalls
	users   int                     // of the hook in package seeded, which slows the simulation down
}

// assign makes the calling goroutine, and those that it starts, part of a node.
func (p *processors) assign(node string) {
	if seeded.Available() {
		p.nodes[seeded.NewGroup(node)] = node
	}
}

// starve stalls the nodes' goroutines for up to longest at a time, until end is called.
func (p *processors) starve(nodes []string, longest time.Duration) (end func()) {
	return p.observeLocks(p.starved.begin(nodes, longest))
}

// keepBusy is like starve, but for every node that is not starved.
func (p *processors) keepBusy(longest time.Duration) (end func()) {
	p.busy = &slowdown{longest: longest, ended: make(chan struct{})}
	return p.observeLocks(func() { close(p.busy.ended) })
}

// observeLocks installs the hook, and returns a function that calls endSlowdown and releases the hook.
func (p *processors) observeLocks(endSlowdown func()) (end func()) {
	p.users++
	seeded.ObserveLocks(p.beforeLock)
	return func() {
		endSlowdown()
		p.users--
		if p.users == 0 {
			seeded.ObserveLocks(nil)
		}
	}
}

func (p *processors) beforeLock(g seeded.Group, caller string) {
	node, ok := p.nodes[g]
	if !ok || !isServerCode(caller) {
		return
	}
	s := cmp.Or(p.starved.of(node), p.busy)
	if s == nil {
		return
	}
	if rest := time.Until(s.resume); rest > 0 {
		s.wait(rest)
		return
	}
	if rand.N(locksPerStall) > 0 {
		return
	}
	stall := rand.N(s.longest)
	if s != p.busy && rand.N(stallsPerFullStop) == 0 {
		s.resume = time.Now().Add(stall)
	}
	s.wait(stall)
}

// isServerCode reports whether a function belongs to the server or to Raft. The simulated machines and network
// must not stall, because nodes share them. Nor may other libraries, in which the number of locks can depend on the
// garbage collector.
func isServerCode(function string) bool {
	name, ours := strings.CutPrefix(function, "github.com/meridian-kms/meridian/")
	if !ours {
		return strings.HasPrefix(function, "github.com/hashicorp/raft.")
	}
	for _, simulated := range []string{"cluster/", "region/node/nodetest", "region/network/memnet", "rsatest"} {
		if strings.Contains(name, simulated) {
			return false
		}
	}
	return true
}
