package node_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/layout"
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
			if took := time.Since(began); took >= raftlog.DefaultElectionTimeout {
				t.Errorf("the election took %v, want less than its timeout", took)
			}
		})
	}
}

// startTogether starts nodes of a Region that has run before, as `meridian up` and `meridian start` do.
func startTogether(c *nodetest.Cluster, names []string) {
	for _, name := range names {
		c.Start(name)
		go c.Nodes[name].ElectFirstLeader(c.T.Context())
	}
}

func newBootstrappedRegion(t *testing.T, nodes int) (c *nodetest.Cluster, names []string) {
	c = nodetest.New(t, nodes, "us-east-1")
	c.Ready()
	c.File.Regions[0].Bootstrapped = true
	if err := layout.WriteCluster(c.Dir, &c.File); err != nil {
		t.Fatal(err)
	}
	return c, slices.Sorted(maps.Keys(c.Nodes))
}

func TestRestartedRegionElectsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, names := newBootstrappedRegion(t, 3)
		for _, behind := range names { // it misses a write, and so cannot win
			c.Kill(behind)
			time.Sleep(5 * time.Second)
			if _, err := c.Client(c.Leader("us-east-1")).CreateKey(t.Context(), &kms.CreateKeyInput{}); err != nil {
				t.Fatal(err)
			}
			for name := range c.Nodes {
				c.Kill(name)
			}

			began := time.Now()
			startTogether(c, names)
			c.Eventually("a node leads", func() bool { return c.Leader("us-east-1") != "" })
			if took := time.Since(began); took >= raftlog.DefaultElectionTimeout {
				t.Errorf("with %s behind, the election took %v, want less than its timeout", behind, took)
			}
			c.Ready()
		}
	})
}

// Every set of followers restarts: at once, and after a pause that a leader without a majority outlasts.
func TestFirstElectionKeepsLiveLeader(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		synctest.Test(t, func(t *testing.T) {
			c, names := newBootstrappedRegion(t, nodes)
			for range 2 { // one leader may be the first candidate itself
				leader := c.Leader("us-east-1")
				followers := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == leader })
				for set := 1; set < 1<<len(followers); set++ {
					var restarted []string
					for i, name := range followers {
						if set&(1<<i) != 0 {
							restarted = append(restarted, name)
						}
					}
					wantLeaderKept(t, c, restarted, 0)
					wantLeaderKept(t, c, restarted, raftlog.DefaultElectionTimeout/2)
				}
				c.Stop(leader)
				startTogether(c, []string{leader})
				c.Ready()
			}
		})
	}
}

func wantLeaderKept(t *testing.T, c *nodetest.Cluster, restarted []string, downtime time.Duration) {
	t.Helper()
	leader := c.Nodes[c.Leader("us-east-1")]
	want := leader.Status().Term
	for _, name := range restarted {
		c.Kill(name)
	}
	time.Sleep(downtime)
	startTogether(c, restarted)
	time.Sleep(2 * raftlog.DefaultElectionTimeout)
	if got := leader.Status().Term; got != want {
		t.Fatalf("the start of %v after %v has raised the term from %d to %d", restarted, downtime, want, got)
	}
}
