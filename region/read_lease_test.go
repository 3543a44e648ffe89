package region

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/lease"
)

// followerLog is the log of a node that has heard of no leader after n1.
type followerLog struct {
	eventlog.Log
	term atomic.Uint64
}

func (*followerLog) Leadership() eventlog.Leadership {
	return eventlog.Leadership{ID: "n1", Addr: "n1"}
}
func (l *followerLog) Term() uint64 { return l.term.Load() }

// The first candidate lacks entries. Its request for a vote raises the second's term before that node notices that
// its connection to the killed leader has broken.
func TestSecondCandidateRunsAfterLostElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		place, stored := keyengine.Place{Partition: "aws", Region: "us-east-1"}, new(rows.Memory)
		keyengine.Evolve(stored, place, keyengine.LevelRaised{Level: levelReadLeases})
		s := &state{newest: keyengine.NewView(stored, place), started: time.Now()}
		r := &Region{state: s, follower: &follower{state: s}}
		log := new(followerLog)
		near, far := net.Pipe()
		campaigned := false
		r.Log = log
		r.Leases = &Leases{
			ID: "n3",
			Members: func() ([]lease.Member, bool) {
				return []lease.Member{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}}, true
			},
			Dial:      func(context.Context, string) (net.Conn, error) { return near, nil },
			HasExited: func(context.Context, string) bool { return true },
			Campaign:  func() { campaigned = true },
		}
		r.wg.Go(func() { r.holdLease(t.Context(), lease.NewLessee(0)) })

		leader := forward.NewLeaseConn(far)
		if err := leader.Receive(new(forward.LeaseHello), time.Now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		if err := leader.Send(forward.Frame(lease.LeaderMessage{Left: lease.Length})); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		log.term.Add(1)
		leader.Close()
		r.wg.Wait()
		if !campaigned {
			t.Error("the node waits for its election timeout")
		}
	})
}

// The next leader's writes wait for this node, which must not spend that time on a leader that it cannot reach.
func TestNewTermEndsLeaseDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(followerLog)
		r := &Region{state: new(state)}
		r.Log = log
		r.Leases = &Leases{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		const termLength = 3 * maxRoundTrip
		time.AfterFunc(termLength, func() {
			log.term.Add(1)
			r.roleChanged.Broadcast()
		})

		start := time.Now()
		_, err := r.dialLeader(t.Context(), "n1", 0)
		if took := time.Since(start); took != termLength {
			t.Errorf("the dial ended after %v with %v, want %v", took, err, termLength)
		}
	})
}

func TestFormerLeaderAwaitsOnlyLiveSuccessor(t *testing.T) {
	for _, test := range []struct {
		running string // the only other node that has not exited
		want    time.Duration
	}{{"n2", awaitLeaseTimeout}, {"read replica", 0}, {"", 0}} {
		synctest.Test(t, func(t *testing.T) {
			place, stored := keyengine.Place{Partition: "aws", Region: "us-east-1"}, new(rows.Memory)
			keyengine.Evolve(stored, place, keyengine.LevelRaised{Level: levelReadLeases})
			s := &state{newest: keyengine.NewView(stored, place), started: time.Now()}
			r := &Region{state: s, follower: &follower{state: s}}
			r.Log = new(followerLog)
			r.holder.Store(new(lease.Holder))
			members := []lease.Member{
				{ID: "n1", Voter: true}, {ID: "n2", Voter: true}, {ID: "n3", Voter: true}, {ID: "read replica"},
			}
			r.Leases = &Leases{
				ID:        "n1",
				Members:   func() ([]lease.Member, bool) { return members, true },
				HasExited: func(_ context.Context, id string) bool { return id != "n1" && id != test.running },
			}

			began := time.Now()
			r.AwaitLease(t.Context(), 1)
			if waited := time.Since(began); waited != test.want {
				t.Errorf("waited %v while %q runs, want %v", waited, test.running, test.want)
			}
		})
	}
}
