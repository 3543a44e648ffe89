package node_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

func TestNewRegionElectsAtOnce(t *testing.T) {
	// If the candidate starts first, it must wait for the others.
	for first := range 3 {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.New(t, 3, "us-east-1")
			began := time.Now()
			names := slices.Sorted(maps.Keys(c.Nodes))
			late := slices.Delete(slices.Clone(names), first, first+1)
			for _, name := range late {
				c.Kill(name)
			}
			go c.Nodes[names[first]].ElectFirstLeader(t.Context())
			time.Sleep(50 * time.Millisecond)
			for _, name := range late {
				c.Start(name)
				go c.Nodes[name].ElectFirstLeader(t.Context())
			}

			c.Eventually("a node leads", func() bool { return c.Leader("us-east-1") != "" })
			if took := time.Since(began); took >= raftlog.DefaultElection {
				t.Errorf("the election took %v, want less than its timeout", took)
			}
		})
	}
}

// A node that starts late must not depose the leader that the others have elected meanwhile.
func TestFirstElectionKeepsExistingLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		for _, name := range slices.Sorted(maps.Keys(c.Nodes)) {
			c.Stop(name)
			time.Sleep(5 * time.Second)
			want := c.Nodes[c.Leader("us-east-1")].Status().Term

			c.Start(name)
			c.Nodes[name].ElectFirstLeader(t.Context())
			time.Sleep(5 * time.Second)
			if got := c.Nodes[name].Status().Term; got != want {
				t.Errorf("the start of %s has raised the term from %d to %d", name, want, got)
			}
		}
	})
}
