package raftlog_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// countingTransport counts pipelined RPCs. Heartbeats do not use the pipeline.
type countingTransport struct {
	raftlog.Transport
	sent *atomic.Int64
}

func (c countingTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := c.Transport.AppendEntriesPipeline(id, to)
	return countingPipeline{p, c.sent}, err
}

type countingPipeline struct {
	raft.AppendPipeline
	sent *atomic.Int64
}

func (c countingPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	c.sent.Add(1)
	return c.AppendPipeline.AppendEntries(args, resp)
}

// startPipelined starts three nodes on a transport that supports pipelines, and waits for their election. It also
// returns their count of pipelined RPCs.
func startPipelined(t *testing.T) ([]*server, *atomic.Int64) {
	network := memnet.New()
	var sent atomic.Int64
	var transports []raftlog.Transport
	voters := members(3)
	for i := range voters {
		tr, _ := transport(t, network)
		transports, voters[i].Addr = append(transports, countingTransport{tr, &sent}), string(tr.LocalAddr())
	}
	var servers []*server
	for i, m := range voters {
		s := &server{state: memoryState(t)}
		var err error
		s.log, err = raftlog.Open(raftlog.Config{
			Dir: t.TempDir(), NoSync: true, ID: m.ID, Addr: m.Addr,
			Transport: transports[i], StateMachine: s.state, Bootstrap: voters,
			Fatal: func(err error) { t.Error(err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.log.Close() })
		servers = append(servers, s)
	}
	time.Sleep(10 * time.Second)
	return servers, &sent
}

// TestIdleLeader checks that an idle leader seldom repeats its commit index and keeps its role, and that it
// then replicates a write and transfers leadership without delay.
func TestIdleLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, sent := startPipelined(t)
		leader := leaderOf(t, servers)
		term := leader.log.Term()

		const idleSeconds, followers = 30, 2
		sent.Store(0)
		time.Sleep(idleSeconds * time.Second)
		const maxPerSecond = 10 // one per Timeouts.Commit
		if n := sent.Load(); n == 0 || n > idleSeconds*followers*maxPerSecond {
			t.Errorf("the leader resent its commit index %d times in %d s, want at most %d per second and follower",
				n, idleSeconds, maxPerSecond)
		}
		if now := leader.log.Leadership(); !now.Leader || now.Term != term {
			t.Fatalf("leadership changed while idle: %+v", now)
		}

		for want := uint64(1); want <= 5; want++ {
			time.Sleep(1234 * time.Millisecond)
			start := time.Now()
			if appendTo(t, leader, 1); time.Since(start) > 0 {
				t.Errorf("write %d took %v of virtual time on a network without latency", want, time.Since(start))
			}
			awaitNotification()
			for i, s := range servers {
				if got := logtest.Count(s.state, "a"); got != want {
					t.Errorf("node %d has applied %d writes, want %d", i, got, want)
				}
			}
		}

		time.Sleep(1234 * time.Millisecond)
		start := time.Now()
		if err := leader.log.Transfer(t.Context()); err != nil || time.Since(start) > 0 {
			t.Errorf("the leadership transfer took %v of virtual time: %v", time.Since(start), err)
		}
	})
}
