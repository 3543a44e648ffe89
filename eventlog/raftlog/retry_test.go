package raftlog_test

import (
	"errors"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// heartbeatGap is the longest time between two heartbeats to a follower that is down.
const heartbeatGap = raftlog.DefaultElectionTimeout / 10

// outage makes requests to n3 fail, in addition to the network's partitions.
type outage struct {
	entries   atomic.Bool // all but heartbeats, as when its disk is stalled
	snapshots atomic.Bool // snapshots, and from the first of them all requests, as when it crashes meanwhile
	crashed   atomic.Bool

	heartbeats atomic.Int64 // those that were let through
}

var errOutage = errors.New("injected outage")

type outageTransport struct {
	raftlog.Transport
	outage *outage
}

func (o outageTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	stalled := o.outage.entries.Load() && args.PrevLogEntry > 0
	fails := stalled || o.outage.crashed.Load()
	if id == "n3" && fails {
		return errOutage
	}
	if id == "n3" && args.PrevLogEntry == 0 {
		o.outage.heartbeats.Add(1)
	}
	return o.Transport.AppendEntries(id, to, args, resp)
}

func (o outageTransport) InstallSnapshot(
	id raft.ServerID,
	to raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	if o.outage.snapshots.Load() {
		o.outage.crashed.Store(true)
		return errOutage
	}
	return o.Transport.InstallSnapshot(id, to, args, resp, data)
}

// absence is a cluster that n1 leads, and whose node n3 a test takes away.
type absence struct {
	*cluster
	outage
	leader, follower *server
}

func withAbsence(t *testing.T, test func(*testing.T, *absence)) {
	synctest.Test(t, func(t *testing.T) {
		a := new(absence)
		a.cluster = newCluster(t, options{
			snapshots: raftlog.Snapshots{Trailing: 2},
			change:    func(c *raftlog.Config) { c.Transport = outageTransport{c.Transport, &a.outage} },
		})
		defer a.Close()
		a.leader, a.follower = a.servers[0], a.servers[2]
		elect(t, a.leader)
		time.Sleep(time.Second)
		test(t, a)
	})
}

// compact makes the leader drop the entries that the follower lacks.
func (a *absence) compact(t *testing.T) {
	time.Sleep(time.Second) // the request that waits for the follower must not carry the entries
	appendTo(t, a.leader, 10)
	if err := a.leader.log.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestReturningFollowerCatchesUpAtOnce(t *testing.T) {
	faults := map[string]func(*testing.T, *absence){
		"partition": func(_ *testing.T, a *absence) { a.Isolate(2) },
		"needs a snapshot": func(t *testing.T, a *absence) {
			a.Isolate(2)
			a.compact(t)
		},
		"crashes during a snapshot": func(t *testing.T, a *absence) {
			a.snapshots.Store(true)
			a.Isolate(2)
			a.compact(t)
			a.Heal()
		},
		"stalls and then crashes": func(t *testing.T, a *absence) {
			a.entries.Store(true)
			appendTo(t, a.leader, 1)
			time.Sleep(30 * time.Second)
			a.Isolate(2)
		},
	}
	for name, inject := range faults {
		t.Run(name, func(t *testing.T) {
			withAbsence(t, func(t *testing.T, a *absence) {
				for _, downtime := range []time.Duration{3 * time.Second, 12 * time.Second, 25 * time.Second} {
					inject(t, a)
					appendTo(t, a.leader, 3)
					time.Sleep(downtime)
					if a.follower.log.Stats().Last == a.leader.log.Stats().Last {
						t.Fatal("the follower got the entries despite the fault")
					}

					a.entries.Store(false)
					a.snapshots.Store(false)
					a.crashed.Store(false)
					a.Heal()
					time.Sleep(heartbeatGap + 250*time.Millisecond) // Raft's timer, for the retry of a snapshot
					if got, want := a.follower.log.Stats().Last, a.leader.log.Stats().Last; got != want {
						t.Fatalf("after an absence of %v, the follower's log ends at %d, want %d", downtime, got, want)
					}
				}
			})
		})
	}
}

// Each absence ends at another point between two heartbeats.
func TestAbsentFollowerGetsHeartbeatsWithoutBackoff(t *testing.T) {
	withAbsence(t, func(t *testing.T, a *absence) {
		for downtime := 3 * time.Second; downtime < 3400*time.Millisecond; downtime += 37 * time.Millisecond {
			a.crashed.Store(true)
			time.Sleep(downtime)

			before := a.heartbeats.Load()
			a.crashed.Store(false)
			time.Sleep(heartbeatGap)
			synctest.Wait()
			if a.heartbeats.Load() == before {
				t.Fatalf("after an absence of %v, the follower got no heartbeat within %v", downtime, heartbeatGap)
			}
		}
	})
}

// The follower rejects the heartbeats, which Raft ignores. Only a request with entries makes the leader step down.
func TestFollowerReturnsWithNewerTerm(t *testing.T) {
	withAbsence(t, func(t *testing.T, a *absence) {
		a.Isolate(2)
		appendTo(t, a.leader, 1)
		a.follower.log.Campaign()
		time.Sleep(12 * time.Second)
		a.Heal()
		time.Sleep(10 * time.Second)
		if got, want := a.follower.log.Stats().Last, leaderOf(t, a.servers).log.Stats().Last; got != want {
			t.Errorf("the follower's log ends at %d, want %d", got, want)
		}
	})
}

// waitingRequests counts the goroutines that wait to repeat a request.
func waitingRequests() int {
	synctest.Wait()
	stacks := make([]byte, 4<<20)
	n := runtime.Stack(stacks, true)
	return strings.Count(string(stacks[:n]), "raftlog.awaitRetry[")
}

func TestNoRequestOutlivesReplication(t *testing.T) {
	ends := map[string]func(*testing.T, *absence) error{
		"removal":  func(t *testing.T, a *absence) error { return a.leader.log.Remove(t.Context(), a.follower.addr) },
		"shutdown": func(_ *testing.T, a *absence) error { return a.leader.log.Close() },
		"lost term": func(_ *testing.T, a *absence) error {
			a.Isolate(0)
			a.leader.log.Campaign()
			return nil
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			withAbsence(t, func(t *testing.T, a *absence) {
				a.Isolate(2)
				time.Sleep(time.Second)
				if n := waitingRequests(); n != 2 {
					t.Fatalf("%d requests wait for the follower, want a heartbeat and one other", n)
				}
				if err := end(t, a); err != nil {
					t.Fatal(err)
				}
				if n := waitingRequests(); n != 0 {
					t.Errorf("%d requests still wait for the follower", n)
				}
			})
		})
	}
}

func TestFollowerReturnsAtNewAddress(t *testing.T) {
	withAbsence(t, func(t *testing.T, a *absence) {
		a.Isolate(2)
		mustStop(t, a.follower)
		appendTo(t, a.leader, 1)
		time.Sleep(12 * time.Second)

		moved, err := start(a.net, "elsewhere", a.follower.fs, options{change: func(c *raftlog.Config) { c.ID = "n3" }})
		if err != nil {
			t.Fatal(err)
		}
		a.servers[2] = moved
		if err := a.leader.log.Add(t.Context(), raftlog.Member{ID: "n3", Addr: moved.addr, Voter: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if got, want := moved.log.Stats().Last, a.leader.log.Stats().Last; got != want {
			t.Errorf("the follower's log ends at %d, want %d", got, want)
		}
	})
}
