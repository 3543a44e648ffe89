package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestFailover kills the leader with SIGKILL under load, and then freezes one with SIGSTOP. A new leader must be
// elected, every acknowledged write must exist exactly once, and no retried request may fail. It logs the
// failover times. MERIDIAN_TEST_SIZE sets the number of rounds (default 1). With MERIDIAN_BEFORE, it then
// measures that release too.
func TestFailover(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	t.Run("current", func(t *testing.T) { testFailover(t, "") })
	if before := previousBinary(); before != "" {
		t.Run("before", func(t *testing.T) { testFailover(t, before) })
	}
}

func testFailover(t *testing.T, binary string) {
	c := newCluster(t, 1, nodes)
	c.binary = binary
	c.up([]string{east}, nodes)
	load := testkit.Write(c.retryingClient(east), 2)
	for _, failure := range []struct {
		name   string
		signal syscall.Signal
		undo   string // the command that brings the node back
	}{
		{"killed", syscall.SIGKILL, "start"},
		{"frozen", syscall.SIGSTOP, "resume"},
	} {
		var elected, written []time.Duration
		for range sizetest.Budget(t, 1) {
			load.More(30)
			old := c.awaitHealthyLeader(t)
			election, write := c.timeFailover(t, old, failure.signal)
			elected = append(elected, election)
			written = append(written, write)
			c.do(t, failure.undo, old.Name)
		}
		logFailovers(t, failure.name+", until another node leads", elected)
		logFailovers(t, failure.name+", until a write succeeds", written)
	}
	load.Check()
	c.verify(t)
}

// timeFailover sends the leader a signal, and returns the times until another node leads and until a write
// through the gateway succeeds.
func (c *cluster) timeFailover(t *testing.T, old adminapi.Status, signal syscall.Signal) (election, write time.Duration) {
	at := time.Now()
	ok(t, syscall.Kill(old.PID, signal))
	leads := make(chan time.Duration, 1)
	go func() { leads <- c.awaitNewLeader(t.Context(), old).Sub(at) }()
	for {
		_, err := c.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{})
		write = time.Since(at)
		if err == nil {
			return <-leads, write
		}
		if write > commandTimeout {
			t.Fatal(err)
		}
	}
}

func logFailovers(t *testing.T, what string, took []time.Duration) {
	slices.Sort(took)
	median, worst := took[len(took)/2], took[len(took)-1]
	t.Logf("%d leaders %s: median %s, worst %s; of the election time-out of %s that is %.1f and %.1f", len(took), what,
		median.Round(time.Millisecond), worst.Round(time.Millisecond), raftlog.DefaultElectionTimeout,
		median.Seconds()/raftlog.DefaultElectionTimeout.Seconds(), worst.Seconds()/raftlog.DefaultElectionTimeout.Seconds())
}

// awaitHealthyLeader waits until all nodes of us-east-1 are ready and returns the leader's status.
func (c *cluster) awaitHealthyLeader(t *testing.T) (leader adminapi.Status) {
	t.Helper()
	kmstest.Eventually(t, "every node is ready, and one leads", func() error {
		leader = adminapi.Status{}
		for n := 1; n <= nodes; n++ {
			s, err := c.info(t.Context(), n)
			if err != nil || !s.Ready {
				return fmt.Errorf("node %d is not ready: %w", n, err)
			}
			if s.Role == adminapi.Leader {
				leader = s
			}
		}
		if leader.Name == "" {
			return errors.New("there is no leader")
		}
		return nil
	})
	return leader
}

// awaitNewLeader polls until another node is leader in a later term than old, and returns the time.
func (c *cluster) awaitNewLeader(ctx context.Context, old adminapi.Status) time.Time {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		for n := 1; n <= nodes; n++ {
			if n == layout.NodeNumber(old.Name) { // a frozen node would not respond
				continue
			}
			if s, err := c.info(ctx, n); err == nil && s.Role == adminapi.Leader && s.Term > old.Term {
				return time.Now()
			}
		}
	}
	return time.Time{}
}

// info fetches the status of node n in us-east-1.
func (c *cluster) info(ctx context.Context, n int) (s adminapi.Status, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.node(east, n)+"/_meridian/info", nil)
	if err != nil {
		return s, err
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()
	return s, json.NewDecoder(resp.Body).Decode(&s)
}
