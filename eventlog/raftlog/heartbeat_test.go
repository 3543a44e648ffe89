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
