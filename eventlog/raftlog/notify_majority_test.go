package raftlog_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// Of three voters, the leader and one follower are a majority, so an entry that reaches a follower is as good as
// committed. A notification must not assume that of other groups.
func TestLeaderAndOneFollowerAreNoMajority(t *testing.T) {
	withNonVoter := members(3)
	withNonVoter[1].Voter = false
	for name, group := range map[string][]raftlog.Member{"five voters": members(5), "a non-voter": withNonVoter} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, hosts := startOnHosts(t, group)
				leader, follower := servers[0], servers[1]
				elect(t, leader)
				time.Sleep(time.Second)
				for _, host := range hosts[2:] {
					host.Kill()
				}

				before, _ := follower.log.Last()
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				defer cancel()
				if _, err := leader.log.Append(ctx, logtest.AddTo(leader.log.Term(), "a")); err == nil {
					t.Error("the leader has committed the entry")
				}
				if last, _ := follower.log.Last(); last != before+1 {
					t.Fatalf("the follower's log ends at %d, want the new entry, %d", last, before+1)
				}
				if got := follower.log.Stats().Commit; got != before {
					t.Errorf("the follower's commit index is %d, want %d", got, before)
				}
			})
		})
	}
}

// startOnHosts starts each member on a host of its own, whose transport supports pipelines.
func startOnHosts(t *testing.T, group []raftlog.Member) (servers []*server, hosts []*memnet.Host) {
	network := memnet.New()
	var transports []raftlog.Transport
	for i := range group {
		tr, host := transport(t, network)
		transports = append(transports, tr)
		hosts = append(hosts, host)
		group[i].Addr = string(tr.LocalAddr())
	}
	for i, m := range group {
		state := memoryState(t)
		log, err := raftlog.Open(raftlog.Config{
			Dir: t.TempDir(), NoSync: true, ID: m.ID, Addr: m.Addr,
			Transport: transports[i], StateMachine: state, Bootstrap: group,
			Fatal: func(err error) { t.Error(err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { log.Close() })
		servers = append(servers, &server{state: state, log: log})
	}
	return servers, hosts
}
