package raftlog_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// followersOf returns the servers other than leader.
func followersOf(leader *server, servers []*server) []*server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *server) bool { return s == leader })
}

// All logs are equally long, so Raft's own choice would be the first voter.
func TestTransferPastUnreachableVoter(t *testing.T) {
	for i := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, options{})
			defer c.Close()
			time.Sleep(5 * time.Second)
			leader := leaderOf(t, c.servers)
			followers := followersOf(leader, c.servers)
			unreachable, reachable := followers[i], followers[1-i]
			c.net.Partition(unreachable.addr)

			if err := leader.log.Transfer(t.Context()); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
			if got := leaderOf(t, c.servers); got != reachable {
				t.Errorf("%s leads, want %s", got.addr, reachable.addr)
			}
		})
	}
}

// slowVoteTransport takes a moment to send a request for a vote, and fails it on Close, as the real transport does.
type slowVoteTransport struct {
	raftlog.Transport
	closed atomic.Bool
}

func (s *slowVoteTransport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	time.Sleep(20 * time.Millisecond)
	if s.closed.Load() {
		return raft.ErrTransportShutdown
	}
	return s.Transport.RequestVote(id, to, args, resp)
}

func (s *slowVoteTransport) Close() error {
	s.closed.Store(true)
	return s.Transport.Close()
}

// When a whole Region stops, the successor closes during its election. The leader's own stop waits for the term to end.
func TestClosingSuccessorEndsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowVotes := func(c *raftlog.Config) { c.Transport = &slowVoteTransport{Transport: c.Transport} }
		c := newCluster(t, options{change: slowVotes})
		defer c.Close()
		time.Sleep(5 * time.Second)
		leader := leaderOf(t, c.servers)
		successor := followersOf(leader, c.servers)[0]
		term := leader.log.Term()

		successor.log.Campaign()
		synctest.Wait()
		if err := successor.log.Close(); err != nil {
			t.Fatal(err)
		}
		if leader.log.Term() == term {
			t.Errorf("the leader is still in term %d, want its successor's", term)
		}
	})
}

// laggingTransport delays the requests that carry entries, but no heartbeat, while lagging is set.
type laggingTransport struct {
	raftlog.Transport
	lagging *atomic.Bool
}

func (l laggingTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	for len(args.Entries) > 0 && l.lagging.Load() {
		time.Sleep(10 * time.Millisecond)
	}
	return l.Transport.AppendEntries(id, to, args, resp)
}

func TestAppendAfterFailedTransfers(t *testing.T) {
	for transfers := 1; transfers <= 5; transfers++ {
		synctest.Test(t, func(t *testing.T) {
			var lagging atomic.Bool
			lag := func(c *raftlog.Config) { c.Transport = laggingTransport{c.Transport, &lagging} }
			c := newCluster(t, options{change: lag})
			defer c.Close()
			time.Sleep(5 * time.Second)
			leader := leaderOf(t, c.servers).log

			lagging.Store(true)
			go leader.Barrier(t.Context()) // an entry that only the leader has
			synctest.Wait()
			for range transfers {
				t.Logf("Transfer returned %v", leader.Transfer(t.Context()))
				time.Sleep(time.Second)
			}
			leader.Campaign() // ends the term while the followers still lag
			time.Sleep(time.Second)
			lagging.Store(false)
			time.Sleep(5 * time.Second)

			leader.Campaign()
			time.Sleep(time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if err := leader.Barrier(ctx); err != nil {
				t.Errorf("after %d transfers, the node cannot append in a later term: %v", transfers, err)
			}
		})
	}
}

// A transfer can fail a commit, after which the Region's proposer calls Transfer until it gets a new term.
func TestTransferEndsTermOfLastVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options{})
		defer c.Close()
		time.Sleep(5 * time.Second)
		leader := leaderOf(t, c.servers)
		term := leader.log.Term()
		for _, follower := range followersOf(leader, c.servers) {
			if err := leader.log.Remove(t.Context(), follower.addr); err != nil {
				t.Fatal(err)
			}
		}

		if err := leader.log.Transfer(t.Context()); err == nil {
			t.Fatal("the first transfer succeeded without another voter")
		}
		if err := leader.log.Transfer(t.Context()); err != nil {
			t.Fatalf("the second transfer: %v", err)
		}
		synctest.Wait()
		if got := leader.log.Leadership(); !got.Leader || got.Term <= term {
			t.Errorf("the leadership is %+v, want this node in a term after %d", got, term)
		}
	})
}
