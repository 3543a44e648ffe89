package statedb

import (
	"context"
	"fmt"
)

// WaitApplied blocks until this node has applied the record numbered seq, or ctx is done.
func (s *pebbleStore) WaitApplied(ctx context.Context, seq uint64) error {
	return s.waitFor(ctx, func(m *Meta) bool { return m.Seq >= seq })
}

// WaitIndex blocks until this node has applied the Raft entry at index, or ctx is done. Barrier and
// no-op entries never reach the store, so they do not advance its index.
func (s *pebbleStore) WaitIndex(ctx context.Context, index uint64) error {
	return s.waitFor(ctx, func(m *Meta) bool { return m.Index >= index })
}

func (s *pebbleStore) waitFor(ctx context.Context, done func(*Meta) bool) error {
	for {
		next := s.applied.Wait() // subscribe before checking, to avoid a lost wakeup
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
