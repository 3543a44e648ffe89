package raftlog_test

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// stream is a raft.StreamLayer on an in-memory network.
type stream struct {
	net.Listener
	host *memnet.Host
}

// Dial implements raft.StreamLayer.
func (s stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.host.DialContext(ctx, "tcp", string(to))
}

// transport returns a Raft transport on a new host of the in-memory network.
func transport(t *testing.T, network *memnet.Net) (*raftlog.Network, *memnet.Host) {
	t.Helper()
	return loggingTransport(t, network, nil)
}

func loggingTransport(t *testing.T, network *memnet.Net, log *slog.Logger) (*raftlog.Network, *memnet.Host) {
	t.Helper()
	host := network.Host()
	l, err := host.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	tr := raftlog.Timeouts{}.NewTransport(stream{l, host}, nil, log)
	t.Cleanup(func() {
		tr.Close()
		host.Kill() // closes the transport's idle pooled connections
	})
	return tr, host
}

// respondWith responds to every incoming RPC with resp until the test ends.
func respondWith(t *testing.T, tr raft.Transport, resp raft.AppendEntriesResponse) {
	go func() {
		for {
			select {
			case rpc := <-tr.Consumer():
				rpc.Respond(&resp, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
}

// TestPipelineAfterRejection checks that sends do not block after a follower rejects an RPC, when
// Raft stops reading responses but may keep sending.
func TestPipelineAfterRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		leader, _ := transport(t, network)
		follower, _ := transport(t, network)
		respondWith(t, follower, raft.AppendEntriesResponse{}) // Success is false
		p, err := leader.AppendEntriesPipeline("follower", follower.LocalAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		long := entries(raftlog.MaxAppendEntries, make([]byte, 40_000))
		for i := range 20 {
			args := new(raft.AppendEntriesRequest)
			if i == 0 {
				args.Entries = long
			}
			if _, err := p.AppendEntries(args, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func entries(n uint64, data []byte) (list []*raft.Log) {
	for i := range n {
		list = append(list, &raft.Log{Index: i + 1, Term: 1, Data: data})
	}
	return list
}

// TestLargeEntriesOnSlowLink checks that batches are split to fit the RPC timeout, that Raft sees
// how many entries were sent, and that a single oversized entry gets a longer timeout.
func TestLargeEntriesOnSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		leader, _ := transport(t, network)
		follower, there := transport(t, network)
		there.SetBandwidth(50_000)
		respondWith(t, follower, raft.AppendEntriesResponse{Success: true})
		for _, c := range []struct{ each, sent int }{{100, 256}, {8_000, 8}, {60_000, 1}, {4 << 20, 1}} {
			args, started := &raft.AppendEntriesRequest{Entries: entries(256, make([]byte, c.each))}, time.Now()
			if err := leader.AppendEntries("follower", follower.LocalAddr(), args, new(raft.AppendEntriesResponse)); err != nil || len(args.Entries) != c.sent {
				t.Errorf("%d-byte entries: sent %d, want %d: %v after %v", c.each, len(args.Entries), c.sent, err, time.Since(started))
			}
		}
		p, err := leader.AppendEntriesPipeline("follower", follower.LocalAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		args := &raft.AppendEntriesRequest{Entries: entries(256, make([]byte, 8_000))}
		if _, err := p.AppendEntries(args, new(raft.AppendEntriesResponse)); err != nil || args.Entries[len(args.Entries)-1].Index != 256 {
			t.Errorf("Raft would resume after entry %d, want 256: %v", args.Entries[len(args.Entries)-1].Index, err)
		}
		for last := uint64(0); last < 256; {
			ready := <-p.Consumer()
			sent := ready.Request()
			if err := ready.Error(); err != nil || sent.PrevLogEntry != last || sent.Entries[0].Index != last+1 {
				t.Fatalf("after entry %d: got first index %d with PrevLogEntry %d: %v", last, sent.Entries[0].Index, sent.PrevLogEntry, err)
			}
			last = sent.Entries[len(sent.Entries)-1].Index
		}
	})
}

// A voter's restart leaves the candidate with a pool full of closed connections.
func TestVoteAfterRestart(t *testing.T) {
	for name, request := range map[string]func(*raftlog.Network, raft.ServerAddress) error{
		"vote": func(n *raftlog.Network, to raft.ServerAddress) error {
			return n.RequestVote("voter", to, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
		},
		"pre-vote": func(n *raftlog.Network, to raft.ServerAddress) error {
			return n.RequestPreVote("voter", to, new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse))
		},
		"the winner's entries": func(n *raftlog.Network, to raft.ServerAddress) error {
			args := &raft.AppendEntriesRequest{Entries: entries(1, make([]byte, 1))}
			return n.AppendEntries("voter", to, args, new(raft.AppendEntriesResponse))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := memnet.New()
			candidate, _ := transport(t, network)
			voter, host := transport(t, network)
			addr := voter.LocalAddr()
			var requests sync.WaitGroup
			for range 10 {
				requests.Go(func() {
					if err := request(candidate, addr); err != nil {
						t.Errorf("%s before the restart: %v", name, err)
					}
				})
			}
			synctest.Wait() // each request has its own connection
			respondWith(t, voter, raft.AppendEntriesResponse{})
			requests.Wait()
			voter.Close()
			host.Kill()
			synctest.Wait()

			host = network.Host()
			defer host.Kill()
			l, err := host.Listen(string(addr))
			if err != nil {
				t.Fatal(err)
			}
			voter = raftlog.Timeouts{}.NewTransport(stream{l, host}, nil, nil)
			defer voter.Close()
			respondWith(t, voter, raft.AppendEntriesResponse{})
			if err := request(candidate, addr); err != nil {
				t.Errorf("%s after the restart: %v", name, err)
			}
		})
	}
}
