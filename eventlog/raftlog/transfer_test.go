package raftlog_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// All logs are equally long, so Raft's own choice is the same at every call.
func TestTransferPastUnreachableVoter(t *testing.T) {
	for i := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, options{})
			defer c.Close()
			time.Sleep(5 * time.Second)
			leader := leaderOf(t, c.servers)
			followers := slices.DeleteFunc(slices.Clone(c.servers), func(s *server) bool { return s == leader })
			unreachable, reachable := followers[i], followers[1-i]
			c.net.Cut(unreachable.addr)

			for calls := 0; calls < 2 && leader.log.Leadership().Leader; calls++ {
				t.Logf("Transfer returned %v", leader.log.Transfer(t.Context()))
				time.Sleep(time.Second)
			}
			if got := leaderOf(t, c.servers); got != reachable {
				t.Errorf("%s leads, want %s", got.addr, reachable.addr)
			}
		})
	}
}
