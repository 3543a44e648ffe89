package raftlog_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// The leader commits nothing, and so replays nothing, until its only follower has the snapshot.
func TestRestartedLeaderSendsSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options{snapshots: raftlog.Snapshots{Trailing: 2}}
		c := newCluster(t, o)
		defer c.Close()
		c.Isolate(2)
		time.Sleep(5 * time.Second)
		if c.servers[1].log.Leadership().Leader {
			c.servers[0], c.servers[1] = c.servers[1], c.servers[0]
		}
		leader, lagging := c.servers[0], c.servers[2]
		appendTo(t, leader, 20)
		if err := leader.log.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := leader.log.Add(t.Context(), raftlog.Member{ID: "n4", Addr: "n4"}); err != nil {
			t.Fatal(err)
		}
		appendTo(t, leader, 3)

		mustStop(t, c.servers[1])
		mustStop(t, leader)
		leader, err := start(c.net, leader.addr, leader.fs, o)
		if err != nil {
			t.Fatal(err)
		}
		c.servers = []*server{leader, lagging}
		c.Heal()
		time.Sleep(20 * time.Second)

		if got, want := lagging.state.Meta().Seq, leader.state.Meta().Seq; got != want {
			t.Fatalf("the follower is at record %d, want %d", got, want)
		}
		if members, err := lagging.log.Members(t.Context()); len(members) != 4 {
			t.Errorf("the follower has the members %v, want four: %v", members, err)
		}
		appendTo(t, leader, 1)
	})
}
