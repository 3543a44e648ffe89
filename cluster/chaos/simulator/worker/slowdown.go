package main

import (
	"sync"
	"time"
)

// A slowdown is a fault that makes a node wait for random times.
type slowdown struct {
	longest time.Duration
	ended   chan struct{}
	resume  time.Time // for a starved node, the end of the latest stall of all its goroutines
}

// wait sleeps for d, or until the fault ends.
func (s *slowdown) wait(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.ended:
	}
}

// slowdowns holds the active slowdowns of one kind, by the name of the node. They therefore outlast a restart or a
// replacement.
type slowdowns struct{ byNode sync.Map }

// of returns the slowdown of a node, or nil.
func (all *slowdowns) of(node string) *slowdown {
	s, _ := all.byNode.Load(node)
	found, _ := s.(*slowdown)
	return found
}

// begin slows the nodes down until end is called.
func (all *slowdowns) begin(nodes []string, longest time.Duration) (end func()) {
	ended := make(chan struct{})
	for _, name := range nodes {
		all.byNode.Store(name, &slowdown{longest: longest, ended: ended})
	}
	return func() {
		for _, name := range nodes {
			all.byNode.Delete(name)
		}
		close(ended)
	}
}
