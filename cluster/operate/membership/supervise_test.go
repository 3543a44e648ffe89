package membership

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

// supervise runs the supervisor's admission loop for at least d.
func (c *fakeCluster) supervise(d time.Duration) {
	ctx, cancel := context.WithTimeout(c.t.Context(), d+admissionInterval/2) // between two polls
	defer cancel()
	RunAdmission(ctx, c.manager)
}

const admitted = `
	raft: add us-east-1/2
	log: node us-east-1/2 joined the Raft group and is catching up
	raft: promote us-east-1/2
	log: node us-east-1/2 is now a voter`

func TestSupervisorAdmitsRunningNodes(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		dir := c.joinFrom(machineA)
		c.takeSteps()
		c.supervise(2 * progressInterval)
		c.wantSteps("") // a node that is not running is left alone
		c.wantRegionRing(c.dir.Node(nodeName(2)))

		must(t, c.start(dir, c.node(2)))
		unlock := c.lock()
		c.supervise(time.Second)
		c.wantSteps("")

		unlock()
		c.supervise(time.Second)
		c.wantSteps(admitted)
		if datadir.Exists(string(c.dir.Node(nodeName(2)))) {
			t.Error("the coordinator host kept its copy of a running node's files")
		}
		c.wantRegionRing(c.dir.Node(nodeName(1)))
	})
}

// A removal that is interrupted after its first step leaves a running node that is not a member.
func TestSupervisorDoesNotUndoRemoval(t *testing.T) {
	inCluster(t, "1 2", func(t *testing.T, c *fakeCluster) {
		time.AfterFunc(admissionInterval*3/2, func() { c.dropMember("id-2") })
		c.supervise(2 * time.Second)
		c.wantSteps("")
	})
}

func TestSupervisorSkipsNodeThatChangedSinceItsPoll(t *testing.T) {
	for name, change := range map[string]func(*layout.Region){
		"removed":  func(r *layout.Region) { r.Nodes = r.Nodes[:1] },
		"replaced": func(r *layout.Region) { r.Nodes[1].ID = "other" },
	} {
		inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
			c.interruptAdd("raft: add us-east-1/2")
			m := c.manager()
			m.Cluster = changedBeforeLock{c, change}
			if at, err := m.tryAdvance(t.Context(), c.node(2)); at != stageUnreachable || err != nil {
				t.Errorf("%s: the node %v (%v)", name, at, err)
			}
			c.wantSteps("")
		})
	}
}

// Locking a Region for one node reloads cluster.json, which may no longer list the nodes that the poll has yet to visit.
func TestSupervisorSurvivesRemovalDuringItsPoll(t *testing.T) {
	inCluster(t, "1 2 3", func(t *testing.T, c *fakeCluster) {
		c.dropMember("id-2")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second+admissionInterval/2)
		defer cancel()
		RunAdmission(ctx, func() *Manager {
			m := c.manager()
			m.Cluster = changedBeforeLock{c, func(r *layout.Region) { r.Nodes = r.Nodes[:2] }}
			return m
		})
		c.wantSteps(admitted)
	})
}

// changedBeforeLock simulates a command that changes cluster.json just before a Manager takes the lock.
type changedBeforeLock struct {
	*fakeCluster
	change func(*layout.Region)
}

func (c changedBeforeLock) Reload() (*layout.Cluster, error) {
	c.edit(c.change)
	return c.fakeCluster.Reload()
}

func TestAddStandIn(t *testing.T) {
	for _, tc := range []struct {
		awaited []int
		want    string
	}{
		{nil, "1"},
		{[]int{1, 2, 4}, "3(stand-in) 1(awaited) 2(awaited) 4(awaited)"},
		{[]int{1, 2, 3, 4, 5, 6, 7, 8, 9}, "9(stand-in) 1(awaited) * 8(awaited)"},
	} {
		r := &layout.Region{Name: east, StandIn: nodeName(1)}
		awaiting(tc.awaited...)(r)
		AddStandIn(&layout.Cluster{Host: "127.0.0.1"}, r)
		if got := describe(r); !matches(tc.want, got) {
			t.Errorf("awaiting %v: got %s, want %s", tc.awaited, got, tc.want)
		}
	}
}

func standIn(r *layout.Region) { r.StandIn = nodeName(1) }

func TestSupervisorRemovesStandIn(t *testing.T) {
	inCluster(t, "1 2@"+machineA+" 3r", func(t *testing.T, c *fakeCluster) {
		c.edit(standIn)
		// A real leader rejects this only if it cannot reach nodes that are ready. It then steps down within a
		// second, so it cannot keep rejecting for as long as the log's rate limit lasts.
		c.on("raft: remove id-1", reject(http.StatusConflict))
		c.supervise(progressInterval * 3 / 2)
		c.wantSteps(`
			raft: remove id-1
			log: node us-east-1/1 was not removed, because *
			raft: remove id-1`)

		c.on("raft: remove id-1", nil)
		c.setSlow(1, true) // only the other nodes must be ready
		c.supervise(time.Second)
		c.wantSteps(`
			raft: remove id-1
			log: us-east-1: removed member id-1 from the Raft group
			stop us-east-1/1
			drop faults of us-east-1/1
			cluster.json: 2@127.0.0.2 3r
			push layout
			log: removed the temporary node us-east-1/1, because all machines have joined
			cluster.json: 2@127.0.0.2 3r`)
		if datadir.Exists(string(c.dir.Node(nodeName(1)))) || c.file().Regions[0].StandIn != "" {
			t.Error("the stand-in's directory or name remains")
		}
	})
}

func TestStandInStaysWhileItIsNeeded(t *testing.T) {
	for _, tc := range []struct {
		name, nodes string
		prepare     func(*fakeCluster, *Manager)
	}{
		{"it is the only node", "1", func(*fakeCluster, *Manager) {}},
		{"a node is not ready", "1 2 3", func(c *fakeCluster, _ *Manager) { c.setSlow(3, true) }},
		{"a node is not a voter yet", "1 2 3", func(c *fakeCluster, _ *Manager) { c.members[2].Voter = false }},
		{"there is no leader", "1 2", func(c *fakeCluster, _ *Manager) { c.stop(2) }},
		{"another command is running", "1 2", func(c *fakeCluster, _ *Manager) { c.t.Cleanup(c.lock()) }},
		{"a machine has not joined", "1 2", func(c *fakeCluster, m *Manager) {
			c.edit(awaiting(3))
			m.Layout = c.file()
		}},
		{"a recovery has just reserved a node", "1 2", func(c *fakeCluster, _ *Manager) { c.edit(awaiting(3)) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
				c.edit(standIn)
				m := c.manager()
				tc.prepare(c, m)
				must(t, m.removeStandIn(t.Context(), east))
				c.wantSteps("")
			})
		})
	}
}
