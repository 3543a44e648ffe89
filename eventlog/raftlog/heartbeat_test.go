package raftlog_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// heartbeatSource gives a test the handler that a network transport calls for each heartbeat.
type heartbeatSource struct {
	raftlog.Transport
	handle func(raft.RPC)
}

func (h *heartbeatSource) SetHeartbeatHandler(handle func(raft.RPC)) { h.handle = handle }

// send delivers a heartbeat in the background, and returns the channel of its response.
func (h *heartbeatSource) send(leader string, term uint64) <-chan raft.RPCResponse {
	response := make(chan raft.RPCResponse, 1)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(leader)}
	go h.handle(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: term}, RespChan: response})
	synctest.Wait()
	return response
}

// TestHeartbeatsDuringStalledWrite stalls a follower's write of a term while a later term begins. The
// later term must win, and the follower must not name a deposed leader meanwhile.
func TestHeartbeatsDuringStalledWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stall atomic.Bool
		source := new(heartbeatSource)
		change := func(c *raftlog.Config) {
			source.Transport, c.Transport = c.Transport, source
			c.OnWrite = func(string) {
				if stall.Swap(false) {
					time.Sleep(100 * time.Millisecond)
				}
			}
		}
		s, err := start(logtest.NewNetwork(nil), "n1", vfs.NewMem(), options{bootstrap: members(3), change: change})
		if err != nil {
			t.Fatal(err)
		}
		defer mustStop(t, s)
		<-source.send("n2", 4)
		stall.Store(true)
		first, second := source.send("n3", 5), source.send("n2", 6)
		if leader := s.log.Leadership().ID; leader != "" {
			t.Errorf("the leader is %s before its term is stored", leader)
		}
		if len(source.send("n2", 3)) == 0 {
			t.Error("a heartbeat that changes nothing waits for the disk")
		}
		<-first
		<-second
		synctest.Wait()
		if term, leader := s.log.Term(), s.log.Leadership().ID; term != 6 || leader != "n2" {
			t.Errorf("the term is %d with the leader %q, want 6 with n2", term, leader)
		}
	})
}

// pausingTransport grants every pre-vote, and can pause Raft as it starts to handle an RPC.
type pausingTransport struct {
	heartbeatSource
	pause     atomic.Bool
	resume    chan struct{}
	requested atomic.Uint64 // the highest term for which the node has requested votes
}

// EncodePeer is the first call that Raft makes for a heartbeat, before it compares terms.
func (p *pausingTransport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if p.pause.Swap(false) {
		select {
		case <-p.resume:
		case <-time.After(3 * time.Second):
		}
	}
	return p.Transport.EncodePeer(id, addr)
}

func (p *pausingTransport) RequestPreVote(
	_ raft.ServerID, _ raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	resp.Term, resp.Granted = args.Term, true
	return nil
}

func (p *pausingTransport) RequestVote(
	_ raft.ServerID, _ raft.ServerAddress, args *raft.RequestVoteRequest, _ *raft.RequestVoteResponse,
) error {
	p.requested.Store(args.Term)
	return nil
}

// TestHeartbeatDuringCandidacy pauses a follower's handling of a heartbeat until it stores its next term as a
// candidate. The heartbeat must not bring back the earlier term.
func TestHeartbeatDuringCandidacy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pausingTransport{resume: make(chan struct{})}
		change := func(c *raftlog.Config) {
			p.Transport, c.Transport = c.Transport, p
			c.OnWrite = func(op string) {
				if op != "write CurrentTerm" {
					return
				}
				select {
				case p.resume <- struct{}{}:
					time.Sleep(time.Millisecond)
				default:
					time.Sleep(10 * time.Millisecond) // the heartbeat's write ends after the candidate's
				}
			}
		}
		s, err := start(logtest.NewNetwork(nil), "n1", vfs.NewMem(), options{bootstrap: members(3), change: change})
		if err != nil {
			t.Fatal(err)
		}
		defer mustStop(t, s)
		<-p.send("n2", 4)
		p.pause.Store(true)
		p.send("n2", 4)
		for range 1000 {
			time.Sleep(7 * time.Millisecond)
			if requested, term := p.requested.Load(), s.log.Term(); term < requested {
				t.Fatalf("the node is in term %d after it requested votes for term %d", term, requested)
			}
		}
		if p.requested.Load() == 0 {
			t.Error("the node never became a candidate")
		}
	})
}

// TestHeartbeatDuringShutdown closes the log while a follower handles a heartbeat. Raft must not store the term in
// the closed log, because it panics if that fails.
func TestHeartbeatDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(pausingTransport)
		change := func(c *raftlog.Config) { p.Transport, c.Transport = c.Transport, p }
		s, err := start(logtest.NewNetwork(nil), "n1", vfs.NewMem(), options{bootstrap: members(3), change: change})
		if err != nil {
			t.Fatal(err)
		}
		<-p.send("n2", 4)
		p.pause.Store(true)
		response := p.send("n2", 4)
		mustStop(t, s)
		if len(response) == 0 {
			t.Error("the log was closed before the heartbeat was handled")
		}
		<-response
	})
}
