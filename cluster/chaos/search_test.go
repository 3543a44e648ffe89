package chaos_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
)

// TestSearch runs randomized chaos trials on whole clusters in virtual time. A seed fixes the
// topology, load and faults but not goroutine scheduling, so a failure may not reproduce; turn each
// one into a deterministic test with nodetest's Trap. Every fourth seed also checks that a Region
// without faults keeps its leader.
//
// MERIDIAN_SEARCH_FOR sets how long to keep trying seeds, and MERIDIAN_SEARCH_SEED sets the first
// seed.
func TestSearch(t *testing.T) {
	t.Parallel()
	var all totals
	runSeeds(t, fewOrForDuration(3), func(t *testing.T, seed uint64) {
		randomTrial(seed).mustPass(t, &all)
		if seed%4 == 0 {
			checkRandomStability(t, seed)
		}
	})
	t.Log(&all)
	if all.calls == 0 || all.faults == 0 || all.kills == 0 {
		t.Error("the search ran no calls, faults or kills")
	}
}

// fewOrForDuration lets runSeeds continue for MERIDIAN_SEARCH_FOR, or for a few seeds if that is unset.
func fewOrForDuration(few int) func(played int) bool {
	began := time.Now()
	length, _ := time.ParseDuration(os.Getenv("MERIDIAN_SEARCH_FOR"))
	return func(played int) bool { return (length == 0 && played < few) || time.Since(began) < length }
}

// runSeeds runs consecutive seeds as subtests on GOMAXPROCS goroutines until another returns false
// or a seed fails.
func runSeeds(t *testing.T, another func(played int) bool, play func(*testing.T, uint64)) {
	const small = 46 // the seeds from here generate small clusters and short loads
	first := clustertest.Setting(t, "MERIDIAN_SEARCH_SEED", small)
	var begun atomic.Int64
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for n := int(begun.Add(1)) - 1; another(n) && !t.Failed(); n = int(begun.Add(1)) - 1 {
				t.Run(strconv.Itoa(first+n), func(t *testing.T) {
					t.Logf("to rerun this seed: MERIDIAN_SEARCH_SEED=%d go test -run '^%s$' ./cluster/chaos", first+n, strings.Split(t.Name(), "/")[0])
					play(t, uint64(first+n))
				})
			}
		})
	}
	all.Wait()
}

// totals accumulates statistics across chaos trials.
type totals struct {
	mu                            sync.Mutex
	virtual                       time.Duration
	calls, checked, faults, kills int // checked counts requests checked for linearizability
}

func (a *totals) String() string {
	return fmt.Sprintf("%v of virtual time: %d calls, %d checked for linearizability, %d faults, %d kills", a.virtual.Round(time.Second), a.calls, a.checked, a.faults, a.kills)
}

// A trial is a cluster configuration and the chaos run to perform on it.
type trial struct {
	cluster bubbletest.Options
	run     chaos.Options
	disks   *rand.Rand // source of random disk latency; nil for none
	// extraChecker, if non-nil, runs as an additional auditor during the trial.
	extraChecker func(context.Context, *bubbletest.Cluster) clients.Verdict
}

// randomTrial derives a cluster topology and workload from seed.
func randomTrial(seed uint64) trial {
	r := rand.New(rand.NewPCG(seed, 1))
	x := trial{cluster: bubbletest.Options{
		Options:   cluster.Options{Regions: []string{"us-east-1", "eu-west-1", "ap-southeast-2"}[:1+r.IntN(3)], Nodes: 3},
		Crashable: true, Rough: bubbletest.NewRough(seed),
	}}
	if r.IntN(4) > 0 { // force frequent Raft snapshots
		x.cluster.Change = func(c *node.Config) {
			c.Snapshots = raftlog.Snapshots{Threshold: 20, Trailing: 10, Interval: time.Second}
		}
	}
	x.run = chaos.Options{
		Seed: seed, For: time.Duration(10+r.IntN(80)) * time.Second, Clients: 3 + r.IntN(6), Pace: time.Duration(50+r.IntN(1500)) * time.Millisecond,
	}
	if r.IntN(2) == 0 {
		x.disks = r
	}
	return x
}

// oneRegion returns a trial with a single three-node Region and many clients.
func oneRegion(t *testing.T, seed uint64) trial {
	return trial{
		cluster: bubbletest.Options{
			Options: cluster.Options{Regions: []string{"us-east-1"}, Nodes: 3}, Crashable: true, Rough: bubbletest.NewRough(seed),
		},
		run: chaos.Options{Seed: seed, For: 20 * time.Second, Clients: 12, Pace: 200 * time.Millisecond, History: filepath.Join(t.TempDir(), "history")},
	}
}

// play runs the trial in a synctest bubble and then checks that replaying each node's event log
// reproduces its state.
func (x trial) play(t *testing.T) (report *chaos.Report) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, x.cluster)
		if x.disks != nil {
			x.run.Auditors = append(x.run.Auditors, (&slowDisks{c, x.disks, x.run.For}).audit)
		}
		if x.extraChecker != nil {
			x.run.Auditors = append(x.run.Auditors, func(ctx context.Context, _ *cluster.Cluster) clients.Verdict { return x.extraChecker(ctx, c) })
		}
		var err error
		report, err = chaos.Run(t.Context(), c.Cluster.Cluster, x.run)
		kmstest.OK(t, err)
		for _, name := range c.File.Nodes() {
			disk, dir := c.Machines.State(name)
			place := keyengine.Place{Partition: arn.PartitionOf(layout.RegionOf(name)), Region: layout.RegionOf(name)}
			if leads, err := keystore.Verify(disk, dir, region.Domain{Place: place}, nil); err != nil || !leads.OK() {
				t.Errorf("replaying the event log of %s does not reproduce its state: %v, %q", name, err, leads.Problems)
			}
		}
	})
	return report
}

// mustPass runs the trial, adds its statistics to all, and fails the test if a checker does not
// pass.
func (x trial) mustPass(t *testing.T, all *totals) {
	t.Helper()
	report := x.play(t)
	for _, a := range report.Faults {
		if a.Error != "" {
			t.Logf("%s: %s", a.Text, a.Error) // slow disks can make fault injection fail
		}
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	all.virtual += time.Duration(report.End)
	all.calls += report.Calls
	all.faults += report.Worked
	all.kills += x.cluster.Rough.Kills
	for _, v := range report.Verdicts {
		switch {
		case v.Judge == "logs": // needs on-disk state; play verifies the in-memory state
			continue
		case v.Judge == "decrypt loop" && x.disks != nil: // the loop checker does not excuse hung disks
			continue
		case v.Judge == "linearizable":
			all.checked += v.Checked
		}
		if !v.OK() {
			t.Errorf("%s", v)
		}
	}
}

// slowDisks injects random disk latency and stalls, concurrently with the scheduled faults.
type slowDisks struct {
	machines *bubbletest.Cluster
	rand     *rand.Rand
	length   time.Duration
}

func (d *slowDisks) audit(ctx context.Context, c *cluster.Cluster) clients.Verdict {
	v := clients.Verdict{Judge: "disks", Unit: "changes"}
	names := c.File.Nodes()
	ctx, cancel := context.WithTimeout(ctx, d.length)
	defer cancel()
	for ctx.Err() == nil {
		name := names[d.rand.IntN(len(names))]
		most := []time.Duration{0, 0, time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond, 10 * time.Second}[d.rand.IntN(6)] // below the node's disk stall timeout
		var takes func(string) time.Duration
		if most > 0 {
			takes = func(string) time.Duration { return rand.N(most) }
		}
		d.machines.Machines.SetDisk(name, takes)
		v.Checked++
		wait(ctx, time.Duration(200+d.rand.IntN(5000))*time.Millisecond)
	}
	for _, name := range names {
		d.machines.Machines.SetDisk(name, nil)
	}
	v.Notes = []string{fmt.Sprintf("injected random disk latency on %d nodes", len(names))}
	return v
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
