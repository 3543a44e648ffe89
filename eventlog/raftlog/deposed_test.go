package raftlog_test

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// bridgedTransport makes n1's snapshots slow. Once isolated is set, n1 is connected only to n4.
type bridgedTransport struct {
	raftlog.Transport
	isolated *atomic.Bool
	sending  chan struct{} // receives when n1 starts to send a snapshot
	finish   chan struct{} // closed to end that transfer
}

func (t bridgedTransport) partitioned(to raft.ServerAddress) bool {
	ends := []raft.ServerAddress{t.LocalAddr(), to}
	return t.isolated.Load() && slices.Contains(ends, "n1") && !slices.Contains(ends, "n4")
}

func (t bridgedTransport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if t.partitioned(to) {
		return errors.New("partitioned")
	}
	return t.Transport.RequestPreVote(id, to, args, resp)
}

func (t bridgedTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if t.partitioned(to) {
		return errors.New("partitioned")
	}
	return t.Transport.AppendEntries(id, to, args, resp)
}

func (t bridgedTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	if t.LocalAddr() != "n1" {
		return t.Transport.InstallSnapshot(id, to, args, resp, data)
	}
	t.sending <- struct{}{}
	<-t.finish
	return errors.New("the transfer timed out")
}

// TestFormerLeaderSendsNoHeartbeats checks that a leader that steps down while it sends a snapshot does not keep the
// receiver from voting for a successor.
func TestFormerLeaderSendsNoHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{t: t, net: logtest.NewNetwork(nil)}
		link := bridgedTransport{isolated: new(atomic.Bool), sending: make(chan struct{}, 1), finish: make(chan struct{})}
		o := options{bootstrap: members(5), change: func(cfg *raftlog.Config) {
			own := link
			own.Transport = cfg.Transport
			cfg.Transport = own
			cfg.Snapshots.Trailing = 1
		}}
		add := func(addr string) {
			s, err := start(c.net, addr, vfs.NewMem(), o)
			if err != nil {
				t.Fatal(err)
			}
			c.servers = append(c.servers, s)
		}
		defer c.Close()
		defer close(link.finish)

		// n4 starts late, and so needs a snapshot. n5 stays down.
		add("n1")
		add("n2")
		add("n3")
		leader := c.servers[0]
		elect(t, leader)
		appendTo(t, leader, 5)
		if err := leader.log.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		add("n4")
		select {
		case <-link.sending:
		case <-time.After(time.Minute):
			t.Fatal("n1 sent no snapshot")
		}

		link.isolated.Store(true)
		time.Sleep(25 * time.Second)
		if leader.log.Leadership().Leader {
			t.Fatal("n1 still leads without a majority")
		}
		if !c.servers[1].log.Leadership().Leader && !c.servers[2].log.Leadership().Leader {
			t.Error("n2, n3 and n4 are a connected majority, but have no leader")
		}
	})
}
