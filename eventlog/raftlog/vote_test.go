package raftlog_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// TestTornVoteIsNotRepeated cuts the power before and after each write of a vote for n3. The node's previous vote
// was for n2, which has a shorter log by now, and so must not get the vote of the new term.
func TestTornVoteIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, network := vfs.NewCrashableMem(), logtest.NewNetwork(nil)
		var disks []*vfs.MemFS
		o := options{bootstrap: members(3)}
		crashing := o
		crashing.change = func(c *raftlog.Config) {
			c.OnWrite = func(op string) {
				if strings.HasPrefix(op, "write LastVote") {
					disks = append(disks, fs.CrashClone(vfs.CrashCloneCfg{}))
				}
			}
		}
		s, err := start(network, "n1", fs, crashing)
		if err != nil {
			t.Fatal(err)
		}
		for i, candidate := range []string{"n2", "n3"} {
			disks = nil
			if granted, err := network.RequestVote("n1", candidate, uint64(10+i)); err != nil || !granted {
				t.Fatalf("%s got no vote: %v", candidate, err)
			}
		}
		mustStop(t, s)
		if len(disks) != 4 {
			t.Fatalf("a vote has %d crash points, want 4", len(disks))
		}

		for i, disk := range disks {
			s, err := start(network, "n1", disk, o)
			if err != nil {
				t.Fatal(err)
			}
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n2"), Addr: []byte("n2")}
			var resp raft.RequestVoteResponse
			err = network.Transport("n2").RequestVote("n1", "n1", &raft.RequestVoteRequest{RPCHeader: header, Term: 11}, &resp)
			if err != nil || resp.Granted {
				t.Errorf("after crash point %d, a candidate with an empty log got the vote: %t, %v", i, resp.Granted, err)
			}
			mustStop(t, s)
		}
	})
}
