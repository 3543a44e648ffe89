package operate_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

const node1, node2, node3 = east + "/1", east + "/2", east + "/3"

// copyPaths copies directories that no node is using, and returns a function that puts the copies back.
func copyPaths(t *testing.T, paths ...string) (putBack func()) {
	copies := map[string]string{}
	for _, path := range paths {
		copies[path] = nodetest.TempDir(t)
		copyTree(t, path, copies[path])
	}
	return func() {
		for path, copied := range copies {
			dir, err := filepath.EvalSymlinks(path)
			must(t, err)
			must(t, os.RemoveAll(dir))
			must(t, os.Mkdir(dir, 0o700))
			copyTree(t, copied, dir)
		}
	}
}

func nodeDirs(c *bubbletest.Cluster, names ...string) (dirs []string) {
	for _, name := range names {
		dirs = append(dirs, string(c.Dir.Node(name)))
	}
	return dirs
}

// disable disables a key, and waits until every running node has applied that.
func disable(t *testing.T, c *bubbletest.Cluster, key string) {
	must(t, second(c.KMS(east).DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: &key})))
	time.Sleep(time.Second)
}

func wantNoLeader(t *testing.T, c *bubbletest.Cluster) {
	t.Helper()
	time.Sleep(10 * time.Second)
	if leader := firstRegion(t, c).Leader; leader != "" {
		t.Fatalf("%s leads without an acknowledged write", leader)
	}
}

// forgetWrite disables a key while node 3 is down, and puts back files of node 2 from before that. The
// Region is left stopped. Only node 1 has the write.
func forgetWrite(t *testing.T, c *bubbletest.Cluster) (key string) {
	key = c.KMS(east).Make(false)
	must(t, c.Stop(t.Context(), node2))
	putBack := copyPaths(t, nodeDirs(c, node2)...)
	must(t, c.Start(t.Context(), node2))
	must(t, c.Stop(t.Context(), node3))
	disable(t, c, key)
	must(t, c.Stop(t.Context(), node1, node2))
	putBack()
	return key
}

func forgetWatermark(t *testing.T, c *bubbletest.Cluster, name string) {
	must(t, os.Remove(filepath.Join(c.Dir.Watermarks(), strings.ReplaceAll(name, "/", "."))))
}

func TestOlderNodeDoesNotStart(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		key := forgetWrite(t, c)
		v, _ := c.Client().Verify(t.Context())
		if text := v.Text(); v.OK || !strings.Contains(text, "replace "+node2) || strings.Contains(text, "replace "+node1) {
			t.Errorf("verify must advise replacing only %s:\n%s", node2, text)
		}
		wantError(t, c.Start(t.Context(), node2, node3), nil, "was put back")

		(&disaster{t: t, c: c}).followAdvice()
		c.KMS(east).Await(key, types.KeyStateDisabled)
		c.Verify()
	})
}

// A follower can acknowledge an entry without having applied it, so its own watermark need not show the loss.
func TestNoElectionWithoutAppliedEntry(t *testing.T) {
	for _, holder := range []string{"returns", "is lost"} {
		withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
			key := forgetWrite(t, c)
			forgetWatermark(t, c, node2)
			wantError(t, c.Start(t.Context(), node2, node3), operate.ErrUnknown, "start "+node1)
			wantNoLeader(t, c)

			want := types.KeyStateDisabled
			if holder == "is lost" {
				loseDisk(t, c, node1)
				wantInStatus(t, c, "next: meridian recover-region "+east+" --accept-data-loss --force")
				want = types.KeyStateEnabled
			}
			(&disaster{t: t, c: c}).followAdvice()
			c.KMS(east).Await(key, want)
			c.Verify()
		})
	}
}

func TestOlderRegionIsRecovered(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		all := c.File.Nodes()
		key := c.KMS(east).Make(false)
		must(t, c.Stop(t.Context(), all...))
		putRegionBack := copyPaths(t, nodeDirs(c, all...)...)
		putWatermarksBack := copyPaths(t, c.Dir.Watermarks())
		forget := func() {
			must(t, c.Start(t.Context(), all...))
			disable(t, c, key)
			must(t, c.Stop(t.Context(), all...))
			putRegionBack()
		}

		forget()
		putWatermarksBack() // everything goes back together, so the next start succeeds
		forget()
		wantError(t, c.Start(t.Context(), all...), nil, "was put back", "recover-region")
		(&disaster{t: t, c: c}).followAdvice()
		c.KMS(east).Await(key, types.KeyStateEnabled)
	})
}

// forkRegion runs a stopped copy of the Region twice. The second run disables a key, and the named nodes then get the
// files of the first, which is longer.
func forkRegion(t *testing.T, c *bubbletest.Cluster, forked ...string) (key string) {
	all := c.File.Nodes()
	key = c.KMS(east).Make(false)
	must(t, c.Stop(t.Context(), all...))
	putAllBack := copyPaths(t, append(nodeDirs(c, all...), c.Dir.Watermarks())...)
	must(t, c.Start(t.Context(), all...))
	for range 5 {
		c.KMS(east).Make(false)
	}
	must(t, c.Restart(t.Context(), all...))
	c.KMS(east).Make(false)
	time.Sleep(time.Second)
	must(t, c.Stop(t.Context(), all...))
	putForkBack := copyPaths(t, nodeDirs(c, forked...)...)

	putAllBack()
	must(t, c.Start(t.Context(), all...))
	disable(t, c, key)
	must(t, c.Stop(t.Context(), all...))
	putForkBack()
	return key
}

func TestNodesOfAnotherRunDoNotStart(t *testing.T) {
	for _, forked := range [][]string{{node1}, {node1, node3}} {
		withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
			key := forkRegion(t, c, forked...)
			wantError(t, c.Start(t.Context(), c.File.Nodes()...), nil, "not the one that it last ran with")
			(&disaster{t: t, c: c}).followAdvice()
			c.KMS(east).Await(key, types.KeyStateDisabled)
			c.Verify()
		})
	}
}

// withoutWatermarks runs a test in which nodes may stop with eventlog.ErrContradicted. stopped returns those nodes.
func withoutWatermarks(t *testing.T, test func(t *testing.T, c *bubbletest.Cluster, stopped func() map[string]bool)) {
	synctest.Test(t, func(t *testing.T) {
		names := make(chan string, 1000)
		failed := func(name string, err error) {
			if !errors.Is(err, eventlog.ErrContradicted) {
				t.Errorf("node %s failed: %v", name, err)
			}
			names <- name
		}
		o := operate.Options{Regions: []string{east}, Nodes: 3}
		c := bubbletest.New(t, bubbletest.Options{Options: o, Failed: failed, StartFailed: failed})
		test(t, c, func() map[string]bool {
			set := map[string]bool{}
			for len(names) > 0 {
				set[<-names] = true
			}
			return set
		})
	})
}

// The first start after an upgrade finds no watermarks, so only the other nodes can show which one is wrong.
func TestOutvotedNodeStops(t *testing.T) {
	withoutWatermarks(t, func(t *testing.T, c *bubbletest.Cluster, stopped func() map[string]bool) {
		key := forkRegion(t, c, node1)
		must(t, os.RemoveAll(c.Dir.Watermarks()))
		must(t, c.Start(t.Context(), node1))
		wantError(t, c.Start(t.Context(), node2), operate.ErrUnknown, "start "+node3)
		wantNoLeader(t, c)

		must(t, c.Start(t.Context(), node3))
		c.KMS(east).Await(key, types.KeyStateDisabled)
		if got := stopped(); len(got) != 1 || !got[node1] {
			t.Errorf("the stopped nodes are %v, want only %s", got, node1)
		}
	})
}

func TestAdviceKeepsOnlyNodeWithWrite(t *testing.T) {
	withoutWatermarks(t, func(t *testing.T, c *bubbletest.Cluster, _ func() map[string]bool) {
		key := forgetWrite(t, c)
		must(t, os.RemoveAll(c.Dir.Watermarks()))
		must(t, c.Start(t.Context(), node2, node3))
		c.KMS(east).Make(false)
		time.Sleep(time.Second)
		wantError(t, c.Start(t.Context(), node1), nil, "keep its files")

		const warning = "may be the only node with some acknowledged writes"
		wantInStatus(t, c, warning)
		if next := status(t, c.Cluster.Cluster).Diagnosis[0].Next; next != "" {
			t.Errorf("the next step is %q, want none", next)
		}
		if v, _ := c.Client().Verify(t.Context()); !strings.Contains(v.Text(), warning) {
			t.Errorf("verify lacks %q:\n%s", warning, v.Text())
		}

		must(t, c.Stop(t.Context(), node2, node3))
		loseDisk(t, c, node2)
		loseDisk(t, c, node3)
		must(t, runAdvice(t.Context(), c, "recover-region "+east))
		c.KMS(east).Await(key, types.KeyStateDisabled)
	})
}

// A power loss drops the unsynced end of the state, which is then below the node's watermark.
func TestPowerLossIsNoOlderCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: []string{east}, Nodes: 3}
		c := bubbletest.New(t, bubbletest.Options{Options: o, Crashable: true})
		r := rand.New(rand.NewPCG(1, 1))
		for _, kept := range []int{0, 50, 0} {
			key := c.KMS(east).Make(false)
			disable(t, c, key)
			must(t, c.CutPower(t.Context(), kept, r, c.File.Nodes()...))
			must(t, c.Start(t.Context(), c.File.Nodes()...))
			c.KMS(east).Await(key, types.KeyStateDisabled)
		}
	})
}
