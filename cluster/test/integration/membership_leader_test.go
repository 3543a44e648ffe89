package integration_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// realCluster is a Region of real nodes, whose leader rejects membership changes for its own reasons.
type realCluster struct {
	*bubbletest.Cluster
	t *testing.T

	mu     sync.Mutex
	notes  []string
	onNote func(note string)
}

func withNodes(t *testing.T, nodes int, test func(*testing.T, *realCluster)) {
	synctest.Test(t, func(t *testing.T) {
		options := bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: nodes}}
		c := &realCluster{Cluster: bubbletest.New(t, options), t: t}
		c.Note = c.note
		test(t, c)
	})
}

func (c *realCluster) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	note := fmt.Sprintf(format, args...)
	c.notes = append(c.notes, note)
	if c.onNote != nil {
		c.onNote(note)
	}
}

// wantNotes checks the notes since its last call against one regular expression each.
func (c *realCluster) wantNotes(patterns ...string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.EqualFunc(patterns, c.notes, matches) {
		c.t.Errorf("got the notes %q, want %q", c.notes, patterns)
	}
	c.notes = nil
}

func matches(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }

// wantError checks err's message, and whether it leaves the outcome unknown.
func (c *realCluster) wantError(err error, unknown bool, pattern string) {
	c.t.Helper()
	if err == nil || !matches(pattern, err.Error()) || errors.Is(err, client.ErrUnknown) != unknown {
		c.t.Errorf("got error %v\nwant %s (with an unknown outcome: %t)", err, pattern, unknown)
	}
}

func (c *realCluster) followers() []string {
	leader := c.Leader(east)
	return slices.DeleteFunc(c.File.Nodes(), func(name string) bool { return name == leader })
}

func (c *realCluster) file() *layout.Cluster {
	file, err := layout.ReadCluster(c.Dir)
	kmstest.OK(c.t, err)
	return file
}

func (c *realCluster) node(name string) layout.Node {
	c.t.Helper()
	n, ok := c.file().Node(name)
	if !ok {
		c.t.Fatalf("cluster.json does not list %s", name)
	}
	return *n
}

// wantKept checks that a node still runs, with its ID and its key ring.
func (c *realCluster) wantKept(before layout.Node) {
	c.t.Helper()
	ring, err := datadir.OpenRing(c.Dir.Node(before.Name))
	kmstest.OK(c.t, err)
	sameRing := ring.Public().NKey == c.file().Regions[0].NKey
	running := process.Node(c.Dir, before.Name).Alive()
	if now := c.node(before.Name); now != before || !sameRing || !running {
		c.t.Errorf("%+v is now %+v; has its key ring: %t; runs: %t", before, now, sameRing, running)
	}
	c.wantUnlocked()
}

// wantUnlocked checks that no command left the Region's lock or a staged key ring behind.
func (c *realCluster) wantUnlocked() {
	c.t.Helper()
	if datadir.Exists(datadir.NodeStaging(c.Dir, east)) {
		c.t.Error("a staged node directory was left behind")
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	unlock, err := c.manager().LockRegion(ctx, east)
	kmstest.OK(c.t, err)
	unlock()
}

// manager returns a Manager that can change the Raft group, but neither cluster.json nor processes.
func (c *realCluster) manager() *membership.Manager {
	return &membership.Manager{
		Dir: c.Dir, Layout: c.file(), Cluster: readOnly{dir: c.Dir}, Network: c.Program.Network, Logf: c.note,
	}
}

type readOnly struct {
	membership.Cluster
	dir layout.Dir
}

func (r readOnly) Reload() (*layout.Cluster, error) { return layout.ReadCluster(r.dir) }

// Asked to remove itself, a leader starts an election and responds with 503.
func TestRemoveRetriesAfterElection(t *testing.T) {
	withNodes(t, 2, func(t *testing.T, c *realCluster) {
		leader := c.node(c.Leader(east))
		got, err := c.Remove(t.Context(), leader.Name, true)
		kmstest.OK(t, err)
		if want := (membership.Removal{Name: leader.Name, ID: leader.ID}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		c.wantNotes("^us-east-1: removed member " + leader.ID + " from the Raft group$")
		left, _ := filepath.Glob(string(c.Dir.Node(leader.Name)) + "*")
		if nodes := c.file().Nodes(); len(left) > 0 || slices.Contains(nodes, leader.Name) {
			t.Errorf("the nodes are %q, and %q remain", nodes, left)
		}
		c.wantUnlocked()
	})
}

func TestLeaderKeepsNodeThatTheMajorityNeeds(t *testing.T) {
	withNodes(t, 3, func(t *testing.T, c *realCluster) {
		followers := c.followers()
		kmstest.OK(t, c.Kill(t.Context(), followers[0]))
		needed := c.node(followers[1])
		rejected := "^node " + needed.Name + " was not removed, because .* safely continue .* no majority"

		_, err := c.Remove(t.Context(), needed.Name, true)
		c.wantError(err, false, rejected)
		c.wantKept(needed)
		_, err = c.Replace(t.Context(), needed.Name, true)
		c.wantError(err, false, rejected)
		c.wantKept(needed)
		c.wantNotes()
	})
}

// A leader cannot hand over to a follower that cannot store its vote, so the removal never gets a definite result.
func TestRemoveWithUnknownOutcomeKeepsNode(t *testing.T) {
	withNodes(t, 2, func(t *testing.T, c *realCluster) {
		leader, follower := c.node(c.Leader(east)), c.followers()[0]
		c.Machines.SetDisk(follower, func(string) time.Duration { return time.Hour })
		defer c.Machines.SetDisk(follower, nil)
		_, err := c.Remove(t.Context(), leader.Name, true)
		c.wantError(err, true, "")
		c.wantKept(leader)
		c.wantNotes()
	})
}

// addIsolatedNonvoter interrupts the addition of node 2 before its promotion, and cuts it off from the leader.
func (c *realCluster) addIsolatedNonvoter() {
	ctx, interrupt := context.WithCancel(c.t.Context())
	defer interrupt()
	c.onNote = func(note string) {
		if strings.Contains(note, "joined the Raft group") {
			interrupt()
		}
	}
	_, err := c.Add(ctx, east, false)
	c.wantError(err, true, "run `meridian add us-east-1/2` to resume")
	kmstest.OK(c.t, c.AddFaults(c.t.Context(), fault.Rule{Kind: fault.Partition, A: east + "/2", B: east + "/1"}))
	c.notes = nil
}

const (
	notPromoted = `node us-east-1/2 is not a voter yet \(.*member .* is unreachable`
	// oneReport is long enough for one report of a node that is stuck, and too short for two.
	oneReport = 8 * time.Second
)

func TestAddReportsProgressWhileNodeCatchesUp(t *testing.T) {
	withNodes(t, 1, func(t *testing.T, c *realCluster) {
		c.addIsolatedNonvoter()
		ctx, cancel := context.WithTimeout(t.Context(), oneReport)
		defer cancel()
		_, err := c.Add(ctx, east, false)
		c.wantError(err, true, notPromoted+".*; run ")
		c.wantNotes("resuming$", "^waiting: "+notPromoted)
	})
}

func TestSupervisorLogsRejectionsSparingly(t *testing.T) {
	withNodes(t, 1, func(t *testing.T, c *realCluster) {
		c.addIsolatedNonvoter()
		ctx, cancel := context.WithCancel(t.Context())
		var supervisor sync.WaitGroup
		supervisor.Go(func() { membership.RunAdmission(ctx, c.manager) })
		defer supervisor.Wait()
		defer cancel()
		time.Sleep(oneReport)
		c.wantNotes("^" + notPromoted)

		kmstest.OK(t, c.Heal(t.Context(), "", ""))
		time.Sleep(time.Minute)
		c.mu.Lock()
		defer c.mu.Unlock()
		if !slices.Contains(c.notes, "node us-east-1/2 is now a voter") {
			t.Errorf("the supervisor gave up: %q", c.notes)
		}
	})
}
