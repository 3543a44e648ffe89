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

	"github.com/meridian-kms/meridian/cluster/internal/base/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine/sizetest"
	"github.com/meridian-kms/meridian/region/control"
)

// TestFailover kills the leader with SIGKILL under load. A new leader must be elected, every
// acknowledged write must exist exactly once, and no retried request may fail. It logs the failover
// times. MERIDIAN_TEST_SIZE sets the number of rounds (default 1). With MERIDIAN_BEFORE, it then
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
	var elected, written []time.Duration
	for range sizetest.Budget(t, 1) {
		load.More(30)
		old := c.awaitHealthyLeader(t)
		at := time.Now()
		ok(t, syscall.Kill(old.PID, syscall.SIGKILL))
		leads := make(chan time.Duration, 1)
		go func() { leads <- c.awaitNewLeader(t.Context(), old).Sub(at) }()
		for {
			_, err := c.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{})
			if err == nil {
				break
			}
			if time.Since(at) > commandTimeout {
				t.Fatal(err)
			}
		}
		written = append(written, time.Since(at))
		elected = append(elected, <-leads)
		c.do(t, "start", old.Name)
	}
	load.Check()
	c.verify(t)
	for what, took := range map[string][]time.Duration{"until another node leads": elected, "until a write succeeds": written} {
		slices.Sort(took)
		median, worst := took[len(took)/2], took[len(took)-1]
		t.Logf("%d leaders killed, %s: median %s, worst %s; of the election time-out of %s that is %.1f and %.1f", len(took), what,
			median.Round(time.Millisecond), worst.Round(time.Millisecond), raftlog.DefaultElection,
			median.Seconds()/raftlog.DefaultElection.Seconds(), worst.Seconds()/raftlog.DefaultElection.Seconds())
	}
}

// awaitHealthyLeader waits until all nodes of us-east-1 are ready and returns the leader's status.
func (c *cluster) awaitHealthyLeader(t *testing.T) (leader control.Status) {
	t.Helper()
	kmstest.Eventually(t, "every node is ready, and one leads", func() error {
		leader = control.Status{}
		for n := 1; n <= nodes; n++ {
			s, err := c.info(t.Context(), n)
			if err != nil || !s.Ready {
				return fmt.Errorf("node %d is not ready: %w", n, err)
			}
			if s.Role == control.Leader {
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

// awaitNewLeader polls until a node is leader in a later term than old, and returns the time.
func (c *cluster) awaitNewLeader(ctx context.Context, old control.Status) time.Time {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		for n := 1; n <= nodes; n++ {
			if s, err := c.info(ctx, n); err == nil && s.Role == control.Leader && s.Term > old.Term {
				return time.Now()
			}
		}
	}
	return time.Time{}
}

// info fetches the status of node n in us-east-1.
func (c *cluster) info(ctx context.Context, n int) (s control.Status, err error) {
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
