package operate_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// withCluster runs a test in virtual time on a cluster with three nodes per Region.
func withCluster(t *testing.T, regions []string, test func(*testing.T, *bubbletest.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: 3}}))
	})
}

// followers returns the Region's three initial nodes, excluding leader.
func followers(leader string) (names []string) {
	for n := range 3 {
		if name := layout.NodeName(layout.RegionOf(leader), n+1); name != leader {
			names = append(names, name)
		}
	}
	return names
}

// raftMembers returns the first Region's Raft configuration from its leader.
func raftMembers(t *testing.T, c *bubbletest.Cluster) []adminapi.Member {
	t.Helper()
	c.Leader(east) // wait out an election
	leader, err := c.Client().Leader(t.Context(), &c.File.Regions[0])
	must(t, err)
	all, err := leader.Members(t.Context())
	must(t, err)
	return all
}

// cancelAtNonvoter returns a context that is canceled once the first Region has a non-voter, which
// interrupts an addition halfway.
func cancelAtNonvoter(t *testing.T, c *bubbletest.Cluster) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	observer, region := c.Client(), c.File.Regions[0]
	go func() {
		defer cancel()
		for waits := false; !waits; time.Sleep(10 * time.Millisecond) {
			if leader, err := observer.Leader(ctx, &region); err == nil {
				list, _ := leader.Members(ctx)
				waits = slices.ContainsFunc(list, func(m adminapi.Member) bool { return !m.Voter })
			}
		}
	}()
	return ctx
}

// members checks that cluster.json matches the first Region's Raft configuration, and returns the
// node numbers with read replicas in parentheses.
func members(t *testing.T, c *bubbletest.Cluster) string {
	t.Helper()
	file, err := layout.ReadCluster(c.Dir)
	must(t, err)
	list := raftMembers(t, c)
	var names []string
	for _, n := range file.Regions[0].Nodes {
		name := strings.TrimPrefix(n.Name, east+"/")
		if n.ReadReplica {
			name = "(" + name + ")"
		}
		names = append(names, name)
		if i := slices.Index(list, adminapi.Member{ID: n.ID, Addr: n.Internal, Voter: !n.ReadReplica}); i >= 0 {
			list = slices.Delete(list, i, i+1)
		} else {
			t.Errorf("%+v is not in the Raft configuration with that role", n)
		}
	}
	if len(list) > 0 {
		t.Errorf("members that cluster.json does not have: %+v", list)
	}
	if left, err := filepath.Glob(filepath.Join(string(c.Dir), east, ".new-*")); err != nil || len(left) > 0 {
		t.Errorf("leftover staging directories: %v, %v", left, err)
	}
	return strings.Join(names, " ")
}

// second returns the error of a call with two results.
func second[T any](_ T, err error) error { return err }

// TestAddAndRemoveNodes adds a voter and a read replica and removes the leader, all under write
// load. A removal that would lose the quorum must be rejected.
func TestAddAndRemoveNodes(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us := t.Context(), c.KMS(east)
		key := us.Make(true)
		us.Replicate(key, c.KMS(west))
		blob := us.Seal(key, "through all of it")
		w := testkit.Write(us.Trying(testkit.ElectionAttempts), 2)

		added, err := c.Add(ctx, east, false)
		must(t, err)
		replica, err := c.Add(ctx, east+"/7", true)
		must(t, err)
		if got, want := members(t, c), "1 2 3 4 (7)"; got != want {
			t.Errorf("nodes = %q, want %q", got, want)
		}
		if added.Name != east+"/4" {
			t.Errorf("added voter = %q, want %q", added.Name, east+"/4")
		}
		if replica.Name != east+"/7" {
			t.Errorf("added read replica = %q, want %q", replica.Name, east+"/7")
		}
		if !replica.ReadReplica {
			t.Errorf("%s is a voter, want a read replica", replica.Name)
		}
		for _, name := range []string{added.Name, replica.Name} {
			c.At(name).Opens(blob, "through all of it")
			must(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: name, B: west}))
		}

		gone := c.Leader(east)
		removed, err := c.Remove(ctx, gone, false)
		must(t, err)
		if _, err := os.Stat(layout.NodeDir(removed.Aside).NodeFile()); err != nil || !strings.HasPrefix(removed.Aside, string(c.Dir.Node(gone))+".removed-") {
			t.Errorf("the folder is not aside: %+v, %v", removed, err)
		}
		if _, err := os.Stat(layout.NodeDir(removed.Aside).Keystore()); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the key ring of a removed node is still there: %v", err)
		}
		w.More(5)
		must(t, second(c.Remove(ctx, replica.Name, true)))
		if _, err := os.Stat(string(c.Dir.Node(replica.Name))); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a folder that was to be deleted: %v", err)
		}
		if rules, err := c.Client().Faults(); err != nil || len(rules) != 1 || rules[0].A != added.Name {
			t.Errorf("left in force: %v, %v", rules, err)
		}
		must(t, c.Heal(ctx, "", ""))

		// With one of three voters down, removing another would lose the quorum.
		victim := followers(gone)[0]
		must(t, c.Kill(ctx, victim))
		wantError(t, second(c.Remove(ctx, added.Name, false)), nil, "no majority")
		w.More(5)
		must(t, c.Start(ctx, victim))
		again, err := c.Add(ctx, east, false)
		must(t, err)
		if got := members(t, c); got != "1 2 3 4" || again.Name != gone || again.ID == removed.ID {
			t.Errorf("nodes %s, the gap was filled with %+v", got, again)
		}
		w.Check()
		must(t, c.Stop(ctx, c.File.Nodes()...))
		must(t, c.Start(ctx, c.File.Nodes()...))
		us.Promote(key, c.KMS(west)) // peers must find the Region's new leader
		c.Verify()
	})
}

// TestReadReplica checks that a read replica serves all requests and does not count toward the
// quorum. After a long partition it must reject cryptographic requests, because a key may have been
// disabled.
func TestReadReplica(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		added, err := c.Add(ctx, east, true)
		must(t, err)
		key := c.At(added.Name).Make(false) // forwarded to the leader
		blob := c.At(added.Name).Seal(key, "read here")
		for _, level := range []string{"strong", "", "session", "eventual", "bounded=2000"} {
			reqCtx := c.At(added.Name).With(func(o *kms.Options) {
				o.APIOptions = append(o.APIOptions, smithyhttp.AddHeaderValue("x-meridian-consistency", level))
			})
			if m, err := reqCtx.Describe(key); err != nil || *m.KeyId != key {
				t.Errorf("read of the level %q: %v", level, err)
			}
		}

		// One of two voters is not a quorum, even with the read replica running.
		leader := c.Leader(east)
		followers := followers(leader)
		must(t, c.Kill(ctx, followers[1]))
		wantError(t, second(c.Remove(ctx, followers[0], false)), nil, "2 voters would remain, with only 1 reachable")
		must(t, c.Start(ctx, followers[1]))

		// A replaced read replica stays a read replica.
		must(t, c.Kill(ctx, added.Name))
		must(t, second(c.Replace(ctx, added.Name, false)))
		if got := members(t, c); got != "1 2 3 (4)" {
			t.Errorf("nodes %s", got)
		}
		c.At(added.Name).Opens(blob, "read here")

		for _, voter := range append(followers, leader) {
			must(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: voter, B: added.Name}))
		}
		time.Sleep(time.Minute)
		_, err = c.At(added.Name).Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob})
		kmstest.Refused(t, err, "KMSInternalException")
		must(t, c.Heal(ctx, "", ""))
		c.At(added.Name).Trying(testkit.ElectionAttempts).Opens(blob, "read here")
		c.Verify()
	})
}

func TestAddAndRemoveErrors(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		add := func(place string) error { return second(c.Add(t.Context(), place, false)) }
		remove := func(name string) error { return second(c.Remove(t.Context(), name, false)) }
		wantError(t, add("mars-1"), operate.ErrUsage, east)
		wantError(t, add(east+"/10"), operate.ErrUsage, "1 to 9")
		wantError(t, add(east+"/04"), operate.ErrUsage, "1 to 9")
		wantError(t, add(east+"/2"), operate.ErrUsage, "already exists")
		wantError(t, remove(east), operate.ErrUsage, "not a node")
		wantError(t, remove(east+"/4"), operate.ErrUsage, "there is no node", east+"/3")

		must(t, c.Kill(t.Context(), east+"/3"))
		wantError(t, remove(east+"/2"), nil, "no majority")
		if got := members(t, c); got != "1 2 3" || nodeOf(t, status(t, c.Cluster.Cluster), east+"/2").State != view.Running {
			t.Errorf("a refused removal changed something: nodes %s", got)
		}
		must(t, remove(east+"/3")) // node 3 is down, but both remaining voters respond
		must(t, remove(east+"/1"))
		wantError(t, remove(east+"/2"), nil, "0 voters")
		if got := members(t, c); got != "2" {
			t.Errorf("nodes %s", got)
		}
	})
}

// TestAddAndRemoveAreRepeatable checks that repeating an interrupted Add or Remove completes it.
func TestAddAndRemoveAreRepeatable(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		name := east + "/4"
		first, err := c.Add(cancelAtNonvoter(t, c), east, false)
		wantError(t, err, operate.ErrUnknown, "not a voter yet", "meridian add "+east)
		must(t, c.Kill(t.Context(), name)) // the second Add must also restart the node
		again, err := c.Add(t.Context(), east, false)
		if must(t, err); again != first || members(t, c) != "1 2 3 4" {
			t.Errorf("the addition was not resumed: %+v, then %+v", first, again)
		}

		// Simulate a crash of Remove before it updated cluster.json.
		with, err := layout.ReadCluster(c.Dir)
		must(t, err)
		must(t, second(c.Remove(t.Context(), name, false)))
		must(t, layout.WriteCluster(c.Dir, with))
		c.File = with
		wantError(t, second(c.Add(t.Context(), name, false)), operate.ErrUsage, "`meridian remove` completes")
		must(t, second(c.Remove(t.Context(), name, false)))
		if got := members(t, c); got != "1 2 3" {
			t.Errorf("nodes %s", got)
		}

		// Simulate a crash of Add before it updated cluster.json.
		must(t, os.MkdirAll(string(c.Dir.Node(name)), 0o700))
		must(t, layout.WriteNode(c.Dir.Node(name), layout.NodeFile{Format: layout.Format, ClusterID: c.File.ID, Region: east, Name: name, ID: "4", Joining: true}))
		must(t, second(c.Add(t.Context(), name, false)))
		if got := members(t, c); got != "1 2 3 4" {
			t.Errorf("nodes %s", got)
		}
	})
}
