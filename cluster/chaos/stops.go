package chaos

import (
	"context"
	"slices"
	"sync"
)

// stops lets kills and pauses share nodes: a node runs again when the last fault that stops it has ended.
type stops struct {
	mu       sync.Mutex
	holds    map[string][]*Fault // by node, the faults that keep it stopped
	restarts []*restart          // in progress
}

// A restart is one attempt to start nodes and wait until they are ready.
type restart struct {
	nodes  []string
	cancel context.CancelFunc
	done   chan struct{}
}

// hold registers a fault that stops the nodes. It returns those that no other fault stops, and whether f makes a
// difference to any. It first ends any restart of them, which would undo the fault, or take it for a crash.
func (s *stops) hold(f *Fault, nodes []string) (running []string, acts bool) {
	s.mu.Lock()
	running = s.unheld(nodes)
	for _, node := range nodes {
		acts = acts || !slices.ContainsFunc(s.holds[node], f.addsNothingTo)
		s.holds[node] = append(s.holds[node], f)
	}
	restarts := slices.Clone(s.restarts)
	s.mu.Unlock()

	for _, r := range restarts {
		if slices.ContainsFunc(r.nodes, func(node string) bool { return slices.Contains(nodes, node) }) {
			r.cancel()
			<-r.done
		}
	}
	return running, acts
}

// addsNothingTo reports whether a kill or pause is in vain on a node that an earlier one has stopped. It is not if it
// kills a paused node, or starts later in order to prolong the same fault.
func (f *Fault) addsNothingTo(earlier *Fault) bool {
	if f.Kind != earlier.Kind {
		return f.Kind == Pause
	}
	prolongs := f.At > earlier.At && f.scheduledEnd() > earlier.scheduledEnd()
	return !prolongs
}

// release undoes hold.
func (s *stops) release(f *Fault, nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range nodes {
		s.holds[node] = slices.DeleteFunc(s.holds[node], func(other *Fault) bool { return other == f })
	}
}

// restart calls start for those of the nodes that no fault holds. If hold interrupts it, it begins again with the rest.
func (s *stops) restart(ctx context.Context, nodes []string, start func(context.Context, ...string) error) error {
	for {
		attempt, cancel := context.WithCancel(ctx)
		s.mu.Lock()
		nodes = s.unheld(nodes)
		r := &restart{nodes: nodes, cancel: cancel, done: make(chan struct{})}
		s.restarts = append(s.restarts, r)
		s.mu.Unlock()

		var err error
		if len(nodes) > 0 {
			err = start(attempt, nodes...)
		}
		interrupted := attempt.Err() != nil && ctx.Err() == nil
		cancel()

		s.mu.Lock()
		s.restarts = slices.DeleteFunc(s.restarts, func(other *restart) bool { return other == r })
		s.mu.Unlock()
		close(r.done)
		if !interrupted {
			return err
		}
	}
}

// unheld returns those of the nodes that no fault stops. The caller must hold s.mu.
func (s *stops) unheld(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return len(s.holds[node]) > 0 })
}
