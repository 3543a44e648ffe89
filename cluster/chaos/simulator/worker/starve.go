package main

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator/seeded"
)

// Computing takes no virtual time, so a starved processor is modeled as stalls. They happen where a goroutine is
// about to take a lock, which also opens the races between two critical sections that no blocking call separates.
//
// The chance of a stall grows with the time since the same function last took a lock on that node. Stalls in the few
// functions that run all the time would otherwise slow the node down before a rare function had met any.
const (
	stallInterval     = time.Second // between the stalls of a function that runs all the time, on average
	maxStallChance    = 1.0 / 3
	stallsPerFullStop = 10 // one stall in this many stops all goroutines of a starved node, at their next lock
)

// A lockSite is a function that takes a lock on one node.
type lockSite struct{ node, function string }

// processors starves nodes of CPU time. It needs no lock, because the patched runtime runs one goroutine at a time.
type processors struct {
	nodes    map[seeded.Group]string // the node to which each group of goroutines belongs
	starved  slowdowns
	lastLock map[lockSite]time.Time
	faults   int // that are active
}

// assign makes the calling goroutine, and those that it starts, part of a node.
func (p *processors) assign(node string) {
	if seeded.Available() {
		p.nodes[seeded.NewGroup(node)] = node
	}
}

// starve stalls the nodes' goroutines for up to longest at a time, until end is called.
func (p *processors) starve(nodes []string, longest time.Duration) (end func()) {
	endSlowdown := p.starved.begin(nodes, longest)
	p.faults++
	seeded.ObserveLocks(p.beforeLock)
	return func() {
		endSlowdown()
		p.faults--
		if p.faults == 0 {
			seeded.ObserveLocks(nil) // observing slows the simulation down
		}
	}
}

func (p *processors) beforeLock(g seeded.Group, caller string) {
	node, ok := p.nodes[g]
	if !ok || !isServerCode(caller) {
		return
	}
	s := p.starved.of(node)
	if s == nil {
		return
	}
	if rest := time.Until(s.resume); rest > 0 {
		s.wait(rest)
		return
	}
	site := lockSite{node, caller}
	idle := time.Since(p.lastLock[site])
	p.lastLock[site] = time.Now()
	if rand.Float64() >= min(idle.Seconds()/stallInterval.Seconds(), maxStallChance) {
		return
	}
	stall := rand.N(s.longest)
	if rand.N(stallsPerFullStop) == 0 {
		s.resume = time.Now().Add(stall)
	}
	s.wait(stall)
}

// simulatedCode holds parts of the import paths of our packages that must not stall.
var simulatedCode = []string{"cluster/", "region/node/nodetest", "region/peer/network/memnet", "rsatest"}

// isServerCode reports whether a function belongs to the server or to Raft. The simulated machines and network
// must not stall, because nodes share them. Nor may other libraries, in which the number of locks can depend on the
// garbage collector.
func isServerCode(function string) bool {
	name, ours := strings.CutPrefix(function, "github.com/meridian-kms/meridian/")
	if !ours {
		return strings.HasPrefix(function, "github.com/hashicorp/raft.")
	}
	for _, simulated := range simulatedCode {
		if strings.Contains(name, simulated) {
			return false
		}
	}
	return true
}
