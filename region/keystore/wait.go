package keystore

import (
	"context"
	"fmt"
	"sync"
)

// notifier wakes all goroutines that are waiting for the next applied batch.
type notifier struct {
	mu   sync.Mutex
	next chan struct{} // closed and replaced by broadcast
}

func (n *notifier) init() { n.next = make(chan struct{}) }

func (n *notifier) wait() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.next
}

func (n *notifier) broadcast() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.next)
	n.next = make(chan struct{})
}

// WaitApplied blocks until this node has applied the record numbered seq, or ctx is done.
func (s *Store) WaitApplied(ctx context.Context, seq uint64) error {
	return s.waitFor(ctx, func(m *Meta) bool { return m.Seq >= seq })
}

// WaitIndex blocks until this node has applied the Raft entry at index, or ctx is done. Barrier and
// no-op entries never reach the store, so they do not advance its index.
func (s *Store) WaitIndex(ctx context.Context, index uint64) error {
	return s.waitFor(ctx, func(m *Meta) bool { return m.Index >= index })
}

func (s *Store) waitFor(ctx context.Context, done func(*Meta) bool) error {
	for {
		next := s.applied.wait() // subscribe before checking, to avoid a lost wakeup
		if done(s.meta.Load()) {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return fmt.Errorf("wait for applied state: %w", context.Cause(ctx))
		}
	}
}
