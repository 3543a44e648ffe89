package membership

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

var errInterrupted = errors.New("interrupted")

func interrupt() error { return errInterrupted }

func TestAddVoter(t *testing.T) {
	inCluster(t, "1 3", func(t *testing.T, c *fakeCluster) {
		c.edit(func(r *layout.Region) { r.Bootstrapped = false })
		must(t, os.MkdirAll(datadir.NodeStaging(c.dir, east), 0o700)) // left by a killed command
		c.on("start us-east-1/2", func() error {
			if f, err := layout.ReadNode(c.dir.Node(nodeName(2))); err != nil || !f.Joining {
				t.Errorf("the node would take its empty log for data loss: %+v, %v", f, err)
			}
			return nil
		})
		got, err := c.manager().Add(t.Context(), east, false)
		must(t, err)
		c.wantSteps(`
			check ports of us-east-1/2
			cluster.json: 1 2 3
			log: node us-east-1/2 has ID ` + got.ID + `
			push layout
			start us-east-1/2
			raft: add us-east-1/2
			log: node us-east-1/2 joined the Raft group and is catching up
			raft: promote us-east-1/2
			log: node us-east-1/2 is now a voter`)
		if want := (Addition{Name: nodeName(2), ID: c.node(2).ID}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if !c.file().Regions[0].Bootstrapped {
			t.Error("a node with an empty log would still bootstrap its own Raft group")
		}
		c.wantRegionRing(c.dir.Node(nodeName(2)))
		c.wantUnlocked()
	})
}

func TestAddReadReplica(t *testing.T) {
	inCluster(t, "1 2 3", func(t *testing.T, c *fakeCluster) {
		c.stop(1) // a majority is enough
		c.setSlow(7, true)
		start := time.Now()
		time.AfterFunc(2*time.Second, func() { c.setSlow(7, false) })
		got, err := c.manager().Add(t.Context(), nodeName(7), true)
		must(t, err)
		c.wantSteps(`
			check ports of us-east-1/7
			cluster.json: 1 2 3 7r
			log: node us-east-1/7 has ID *
			push layout
			start us-east-1/7
			raft: add us-east-1/7
			log: node us-east-1/7 joined the Raft group and is catching up`)
		if !got.ReadReplica || time.Since(start) < 2*time.Second {
			t.Errorf("got %+v after %v, want a read replica that has caught up", got, time.Since(start))
		}
	})
}

func TestRejectedAddChangesNothing(t *testing.T) {
	for _, tc := range []struct {
		name, nodes, place string
		prepare            func(c *fakeCluster)
		kind               error
		want               string
	}{
		{
			name: "unknown Region", nodes: "1", place: "eu-west-1", kind: client.ErrUsage,
			want: `*"eu-west-1" is neither a Region of the cluster (us-east-1) nor a node*`,
		},
		{name: "invalid number", nodes: "1", place: east + "/x", kind: client.ErrUsage, want: "*number from 1 to 9*"},
		{name: "voter exists", nodes: "1", place: nodeName(1), kind: client.ErrUsage, want: "*/1 already exists; *"},
		{name: "replica exists", nodes: "1 2r", place: nodeName(2), want: "*/2 already exists as a read replica; *"},
		{name: "full", nodes: "1 2 3 4 5 6 7 8 9", place: east, want: "us-east-1 already has the maximum of 9 nodes"},
		{
			name: "port in use", nodes: "1", place: east, want: "interrupted",
			prepare: func(c *fakeCluster) { c.on("check ports of us-east-1/2", interrupt) },
		},
		{
			name: "no majority", nodes: "1 2", place: east, kind: client.ErrUnknown,
			want:    "*has no leader: membership changes require a running majority*",
			prepare: func(c *fakeCluster) { c.stop(2) },
		},
		{
			name: "a node may not have bootstrapped", nodes: "1 2 3", place: east,
			want: "us-east-1 has never fully started: * (us-east-1/3 is not ready)",
			prepare: func(c *fakeCluster) {
				c.edit(func(r *layout.Region) { r.Bootstrapped = false })
				c.stop(3)
			},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
				if tc.prepare != nil {
					tc.prepare(c)
				}
				_, err := c.manager().Add(t.Context(), tc.place, false)
				wantError(t, err, tc.kind, tc.want)
				if got := describe(&c.file().Regions[0]); got != tc.nodes {
					t.Errorf("the nodes are now %s", got)
				}
				c.wantUnlocked()
			})
		})
	}
}

// interruptAdd adds voter 2 up to the given step.
func (c *fakeCluster) interruptAdd(step string) Addition {
	c.t.Helper()
	c.on(step, once(reject(http.StatusBadRequest)))
	added, err := c.manager().Add(c.t.Context(), east, false)
	wantError(c.t, err, nil, "Bad Request; run `meridian add us-east-1/2` to resume")
	c.takeSteps()
	return added
}

func TestAddResumes(t *testing.T) {
	for _, tc := range []struct {
		interrupted, place string
		readReplica        bool
		want               int // number of the node that the second command adds
	}{
		{"start us-east-1/2", east, false, 2},
		{"raft: add us-east-1/2", nodeName(2), false, 2},
		{"raft: promote us-east-1/2", east, false, 2},
		{"start us-east-1/2", nodeName(5), false, 5},
		{"start us-east-1/2", east, true, 3},
	} {
		inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
			first := c.interruptAdd(tc.interrupted)
			got, err := c.manager().Add(t.Context(), tc.place, tc.readReplica)
			must(t, err)
			logged := slices.Contains(c.takeSteps(), "log: node us-east-1/2 is already joining its Region; resuming")
			resumes := tc.want == 2
			if got.Name != nodeName(tc.want) || (got.ID == first.ID) != resumes || logged != resumes {
				t.Errorf("%+v: got %+v after %+v; logged that it resumes: %t", tc, got, first, logged)
			}
		})
	}
}

// Until cluster.json lists the new node, the Region can confirm crypto-shredding without it.
func TestAddCopiesRingAfterListingNode(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		const leaf = keyring.FirstLeaf
		c.on("cluster.json: 1 2", func() error {
			if err := c.ring.DestroyExcept(nil, leaf+1); err != nil {
				return err
			}
			return c.dir.Node(nodeName(1)).Ring().Save(c.ring, rand.Reader)
		})
		_, err := c.manager().Add(t.Context(), east, false)
		must(t, err)
		ring, err := datadir.OpenRing(c.dir.Node(nodeName(2)))
		must(t, err)
		if ring.HasLeaf(leaf) {
			t.Error("the new node has a wrapping key that the Region destroyed before it knew the node")
		}
	})
}

// The leader learns of the new node from the ring's source, so a remote source must have listed it first.
func TestAddCopiesRemoteRingAfterSendingLayout(t *testing.T) {
	inCluster(t, "1@127.0.0.2", func(t *testing.T, c *fakeCluster) {
		c.on("send layout to us-east-1/1", interrupt)
		_, err := c.manager().Add(t.Context(), east, false)
		wantError(t, err, errInterrupted, "node us-east-1/2 has no key ring*send cluster.json to node us-east-1/1: *")
		if datadir.Exists(c.dir.Node(nodeName(2)).Keystore()) {
			t.Error("the new node has a ring from a node that does not list it")
		}
	})
}

func TestAddResumesWithoutRing(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		c.interruptAdd("start us-east-1/2")
		must(t, c.dir.Node(nodeName(2)).Ring().Erase()) // as if the command was killed before it copied the ring
		got, err := c.manager().Add(t.Context(), east, false)
		must(t, err)
		if want := (Addition{Name: nodeName(2), ID: c.node(2).ID}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		c.wantRegionRing(c.dir.Node(nodeName(2)))
	})
}

func TestAddResumesOnlyLocalNodesThatAreJoining(t *testing.T) {
	for name, prepare := range map[string]func(c *fakeCluster) (readReplica bool){
		"a read replica is never promoted": func(c *fakeCluster) bool {
			_, err := c.manager().Add(c.t.Context(), east, true)
			must(c.t, err)
			return true
		},
		"the node belongs to another machine": func(c *fakeCluster) bool {
			_, err := c.handleJoin(JoinRequest{Host: machineA})
			must(c.t, err)
			return false
		},
		"the directory belongs to another ID": func(c *fakeCluster) bool {
			c.interruptAdd("start us-east-1/2")
			c.edit(func(r *layout.Region) { r.Nodes[1].ID = "other" })
			return false
		},
	} {
		inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
			readReplica := prepare(c)
			if got, err := c.manager().Add(t.Context(), east, readReplica); err != nil || got.Name != nodeName(3) {
				t.Errorf("%s: got %+v, %v; want a new node 3", name, got, err)
			}
		})
	}
}

func TestAddReportsNodeThatExits(t *testing.T) {
	inCluster(t, "1", func(t *testing.T, c *fakeCluster) {
		c.on("raft: add us-east-1/2", func() error {
			c.stop(2)
			return os.WriteFile(c.dir.Node(nodeName(2)).Log(), []byte("disk full\n"), 0o600)
		})
		_, err := c.manager().Add(t.Context(), east, false)
		wantError(t, err, nil, "node us-east-1/2 exited while joining:\n  disk full; run `meridian add us-east-1/2` to resume")
	})
}

func TestCommandsWaitForEachOther(t *testing.T) {
	const waiting = "log: waiting: another command is changing this Region's membership"
	inCluster(t, "1 2", func(t *testing.T, c *fakeCluster) {
		unlock := c.lock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.manager().Add(ctx, east, false)
		wantError(t, err, client.ErrUnknown, "*another command is changing this Region's membership")
		c.wantSteps(waiting)

		// A command that waited sees what the holder of the lock changed.
		time.AfterFunc(time.Second, func() {
			c.dropMember("id-2")
			c.edit(func(r *layout.Region) { r.Nodes = r.Nodes[:1] })
			unlock()
		})
		_, err = c.manager().Remove(t.Context(), nodeName(2), false)
		wantError(t, err, nil, "node us-east-1/2 was just removed by another command")
		c.wantSteps(waiting)
		c.wantUnlocked()

		wantError(t, c.manager().UpdateRegion("eu-west-1", nil), nil, "*cluster.json no longer lists Region eu-west-1")
	})
}

func TestRegionRing(t *testing.T) {
	const mismatch = "the key ring of node us-east-1/1 does not match the public keys of us-east-1 in cluster.json"
	const none = "cannot copy the key ring: no other node of us-east-1 is running"
	// foreign gives node 1 the ring of another cluster or Region, and lists its public keys.
	foreign := func(cluster, region string) func(*fakeCluster) {
		return func(c *fakeCluster) {
			ring := newRing(c.t, cluster, region)
			c.writeNodeDir(c.node(1), ring)
			c.edit(func(r *layout.Region) { r.SigningKey, r.NKey = ring.Public().Signing, ring.Public().NKey })
		}
	}
	damage := func(c *fakeCluster) { must(c.t, os.WriteFile(c.dir.Node(nodeName(1)).Keystore(), nil, 0o600)) }
	for _, tc := range []struct {
		name, nodes, except string
		prepare             func(*fakeCluster)
		want                string // the error, if any
	}{
		{name: "from another machine", nodes: "1@" + machineA},
		{name: "from the next node", nodes: "1 2", prepare: damage},
		{name: "damaged", nodes: "1", prepare: damage, want: "key ring of node us-east-1/1: *"},
		{name: "not from the node being replaced", nodes: "1", except: nodeName(1), want: none},
		{name: "not from a node that may have missed a deletion", nodes: "1", want: none, prepare: func(c *fakeCluster) {
			c.stop(1)
		}},
		{name: "other cluster", nodes: "1", prepare: foreign("other", east), want: mismatch},
		{name: "other Region", nodes: "1", prepare: foreign(clusterID, "eu-west-1"), want: mismatch},
		{name: "other signing key", nodes: "1", want: mismatch, prepare: func(c *fakeCluster) {
			c.edit(func(r *layout.Region) { r.SigningKey[0] ^= 1 })
		}},
		{name: "other NATS key", nodes: "1", want: mismatch, prepare: func(c *fakeCluster) {
			c.edit(func(r *layout.Region) { r.NKey = "other" })
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, tc.nodes, func(t *testing.T, c *fakeCluster) {
				if tc.prepare != nil {
					tc.prepare(c)
				}
				m := c.manager()
				ring, err := m.RegionRing(&m.Layout.Regions[0], tc.except)
				if tc.want != "" {
					wantError(t, err, nil, tc.want)
				} else if err != nil || ring.Public().NKey != c.ring.Public().NKey {
					t.Errorf("got no ring, or another: %v", err)
				}
			})
		})
	}
}
