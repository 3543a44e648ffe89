package membership

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestRemove(t *testing.T) {
	const (
		evicted = `raft: remove id-2
			log: us-east-1: removed member id-2 from the Raft group
			stop us-east-1/2
		`
		unregistered = `drop faults of us-east-1/2
			cluster.json: 1
			push layout`
	)
	for _, tc := range []struct {
		name, nodes string
		deleteDir   bool
		prepare     func(*fakeCluster)
		want        string
	}{
		{name: "voter", nodes: "1 2", deleteDir: true, want: evicted + unregistered},
		{name: "read replica of the only voter", nodes: "1 2r", deleteDir: true, want: evicted + unregistered},
		{
			name: "on another machine", nodes: "1 2@" + machineA,
			want: evicted + "log: delete the directory of us-east-1/2 on its machine: *\n" + unregistered,
		},
		{
			name: "after an interruption", nodes: "1 2", deleteDir: true, want: "stop us-east-1/2\n" + unregistered,
			prepare: func(c *fakeCluster) { c.dropMember("id-2") },
		},
		{
			name: "an earlier member has its address", nodes: "1 2r", deleteDir: true,
			prepare: func(c *fakeCluster) { c.members[1].ID = "earlier" },
			want:    "raft: remove earlier\nlog: * removed member earlier *\nstop us-east-1/2\n" + unregistered,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
				if tc.prepare != nil {
					tc.prepare(c)
				}
				got, err := c.manager().Remove(t.Context(), nodeName(2), tc.deleteDir)
				must(t, err)
				c.wantSteps(tc.want)
				if want := (Removal{Name: nodeName(2), ID: "id-2"}); got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
				if left, _ := filepath.Glob(string(c.dir.Node(nodeName(2))) + "*"); len(left) > 0 {
					t.Errorf("%q remain", left)
				}
				c.wantUnlocked()
			})
		})
	}
}

// wantRetired checks that dir holds the files of the node with the given ID, but no key ring.
func wantRetired(t *testing.T, dir, id string) {
	t.Helper()
	if f, err := layout.ReadNode(layout.NodeDir(dir)); err != nil || f.ID != id {
		t.Errorf("%q holds %+v, want node %s: %v", dir, f, id, err)
	}
	if _, err := datadir.OpenRing(layout.NodeDir(dir)); err == nil {
		t.Errorf("the key ring in %s can still decrypt keys", dir)
	}
}

func TestRemoveKeepsDirectoryButNotKeyRing(t *testing.T) {
	inCluster(t, "1 2", func(t *testing.T, c *fakeCluster) {
		got, err := c.manager().Remove(t.Context(), nodeName(2), false)
		must(t, err)
		wantRetired(t, got.Aside, "id-2")
	})
}

func TestRemoveKeepsAuditLog(t *testing.T) {
	for _, deleteDir := range []bool{false, true} {
		inCluster(t, "1 2", func(t *testing.T, c *fakeCluster) {
			must(t, os.Mkdir(c.dir.Node(nodeName(2)).Audit(), 0o700))
			_, err := c.manager().Remove(t.Context(), nodeName(2), deleteDir)
			must(t, err)
			if kept, err := os.ReadDir(c.dir.RetainedAudit(east)); len(kept) != 1 {
				t.Errorf("deleteDir %t: kept the audit logs %v: %v", deleteDir, kept, err)
			}
		})
	}
}

func awaiting(numbers ...int) func(*layout.Region) {
	return func(r *layout.Region) {
		r.Awaited = nil
		for _, number := range numbers {
			r.Awaited = append(r.Awaited, layout.Awaited{Name: nodeName(number), Host: machine(number)})
		}
	}
}

func TestRemoveCancelsReservation(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		c.edit(awaiting(2, 3))
		_, err := c.manager().Remove(t.Context(), nodeName(2), false)
		must(t, err)
		c.wantSteps("cluster.json: 1 3(awaited)")
	})
}

func TestRejectedRemoveKeepsNode(t *testing.T) {
	for _, tc := range []struct {
		nodes, name string
		kind        error
		want        string
	}{
		{"1", nodeName(5), client.ErrUsage, `*there is no node "us-east-1/5"*`},
		{"1", east, client.ErrUsage, "*us-east-1 is not a node: remove one at a time, such as us-east-1/1"},
		{"1 2r", nodeName(1), nil, "cannot remove node us-east-1/1: it is the only voter *"},
	} {
		inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
			_, err := c.manager().Remove(t.Context(), tc.name, true)
			wantError(t, err, tc.kind, tc.want)
			c.wantSteps("")
			c.wantUnlocked()
		})
	}
}

func TestReplace(t *testing.T) {
	const (
		checked = "check ports of us-east-1/3\n"
		evicted = `raft: remove id-3
			log: us-east-1: removed member id-3 from the Raft group
			stop us-east-1/3
		`
		moved   = "log: moved the old node directory to */3.lost-* and erased its key ring; *\n"
		rebuilt = `cluster.json: 1 2 3
			log: node us-east-1/3 has ID *
			push layout
			start us-east-1/3
			raft: add us-east-1/3
			log: *
			raft: promote us-east-1/3
			log: *`
	)
	for _, tc := range []struct {
		name        string
		prepare     func(*fakeCluster)
		force, lost bool
		want        string
	}{
		{name: "stopped", prepare: func(c *fakeCluster) { c.stop(3) }, want: checked + evicted + moved + rebuilt},
		{name: "running", prepare: func(*fakeCluster) {}, force: true, want: evicted + moved + rebuilt},
		{name: "lost before its first start", lost: true, want: checked + evicted + rebuilt, prepare: func(c *fakeCluster) {
			c.stop(3)
			c.edit(func(r *layout.Region) { r.Bootstrapped = false })
			must(c.t, os.RemoveAll(string(c.dir.Node(nodeName(3)))))
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, "1 2 3", func(t *testing.T, c *fakeCluster) {
				tc.prepare(c)
				want := c.node(3)
				got, err := c.manager().Replace(t.Context(), nodeName(3), tc.force)
				must(t, err)
				c.wantSteps(tc.want)
				want.ID = got.ID
				if got.OldID != "id-3" || got.ID == got.OldID || c.node(3) != want {
					t.Errorf("got %+v and %+v, want the same node under a new ID", got, c.node(3))
				}
				if !tc.lost {
					wantRetired(t, got.Lost, "id-3")
				}
				c.wantRegionRing(c.dir.Node(nodeName(3)))
				c.wantUnlocked()
			})
		})
	}
}

func TestReplaceResumes(t *testing.T) {
	inCluster(t, "1 2 3", func(t *testing.T, c *fakeCluster) {
		c.on("raft: promote us-east-1/3", once(reject(http.StatusBadRequest)))
		first, err := c.manager().Replace(t.Context(), nodeName(3), true)
		wantError(t, err, nil, "Bad Request; run `meridian replace us-east-1/3` to resume")
		c.takeSteps()
		second, err := c.manager().Replace(t.Context(), nodeName(3), false)
		must(t, err)
		c.wantSteps(`
			start us-east-1/3
			raft: promote us-east-1/3
			log: node us-east-1/3 is now a voter`)
		if second.ID != first.ID {
			t.Errorf("the node's ID changed again, from %s to %s", first.ID, second.ID)
		}
	})
}

func TestRejectedReplaceKeepsNode(t *testing.T) {
	for _, tc := range []struct {
		nodes string
		force bool
		want  string
	}{
		{"1 2", false, "node us-east-1/1 is running (process *): stop it first if its disk is faulty, or use --force"},
		{"1", true, "node us-east-1/1 is the only node of us-east-1: *"},
		{"1@" + machineA + " 2", true, "*node us-east-1/1 runs on another machine*"},
	} {
		inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
			_, err := c.manager().Replace(t.Context(), nodeName(1), tc.force)
			wantError(t, err, nil, tc.want)
			if n := c.node(1); n.ID != "id-1" {
				t.Errorf("%s: the node's ID changed", tc.want)
			} else if !n.Remote {
				c.wantRegionRing(c.dir.Node(n.Name))
			}
			c.wantUnlocked()
		})
	}
}
