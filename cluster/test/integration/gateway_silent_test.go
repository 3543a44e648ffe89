package integration_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// A stall delays a node's responses to the gateway.
type stall struct {
	until  time.Time
	probes bool // also those to readiness probes, as if the node were paused
	dials  bool // also new connections, whose handshake a paused node does not complete
}

func (f *failover) stall(s stall, nodes ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stalls = map[string]stall{}
	for _, node := range nodes {
		f.stalls[node] = s
	}
}

func (c *tappedConn) SetReadDeadline(deadline time.Time) error {
	c.readDeadline.Store(&deadline)
	return c.Conn.SetReadDeadline(deadline)
}

// awaitStall waits for the end of the node's stall, or fails at the read deadline. It lets TLS handshakes pass,
// which have no deadline, so that requests reach the node.
func (c *tappedConn) awaitStall() error {
	c.f.mu.Lock()
	s := c.f.stalls[c.node]
	c.f.mu.Unlock()
	deadline := c.readDeadline.Load()
	affected := s.probes || c.sent.Load() >= paddedSize
	if !affected || deadline == nil || deadline.IsZero() {
		return nil
	}
	if deadline.Before(s.until) {
		time.Sleep(time.Until(*deadline))
		return os.ErrDeadlineExceeded
	}
	time.Sleep(time.Until(s.until))
	return nil
}

// awaitDial waits for the end of a stall of the node's new connections, or fails when ctx is done.
func (c *tappedConn) awaitDial(ctx context.Context) error {
	c.f.mu.Lock()
	s := c.f.stalls[c.node]
	c.f.mu.Unlock()
	if !s.dials {
		return nil
	}
	select {
	case <-time.After(time.Until(s.until)):
		return nil
	case <-ctx.Done():
		c.Close()
		return ctx.Err()
	}
}

func TestSilentNodeIsLeft(t *testing.T) {
	sizetest.Slow(t)
	const stallTime = 4 * time.Second
	one := []string{firstRegion + "/1"}
	both := []string{firstRegion + "/1", firstRegion + "/2"}
	for _, tc := range []struct {
		name       string
		operation  string
		invocation bool
		stalled    []string
		busy       bool
		wantLeft   bool
	}{
		{name: "a read", operation: "ListKeys", stalled: one, wantLeft: true},
		{name: "a write with an invocation ID", operation: "CreateKey", invocation: true, stalled: one, wantLeft: true},
		{name: "a write without one", operation: "CreateKey", stalled: one},
		{name: "a busy node", operation: "ListKeys", stalled: one, busy: true},
		{name: "no other node", operation: "ListKeys", stalled: both},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withFailover(t, 2, []string{firstRegion}, func(t *testing.T, f *failover) {
				start := time.Now()
				f.stall(stall{until: start.Add(stallTime), probes: !tc.busy}, tc.stalled...)
				for range 2 { // one for each node
					r := f.request(tc.operation)
					if tc.invocation {
						r.Header.Set("Amz-Sdk-Invocation-Id", uuid.NewString())
					}
					f.wantOK(r)
				}

				if left := f.failures() > 0; left != tc.wantLeft {
					t.Errorf("a request left its node: %t, want %t", left, tc.wantLeft)
				}
				const limit = 1500 * time.Millisecond
				if took := time.Since(start); tc.wantLeft && took > limit {
					t.Errorf("the requests took %v of virtual time, want at most %v", took, limit)
				}
			})
		})
	}
}
