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

// TestSearch breaks whole clusters in virtual time, with all faults at once, and asks every judge. A seed draws the cluster, its load and
// what happens to it, but not how goroutines take turns: a run that failed may succeed when it is repeated, and what it found is to become
// a test that sets a trap.
//
// MERIDIAN_SEARCH_FOR is how long to go on with further seeds, MERIDIAN_SEARCH_SEED the first one.
func TestSearch(t *testing.T) {
	const few = 3
	began := time.Now()
	length, _ := time.ParseDuration(os.Getenv("MERIDIAN_SEARCH_FOR"))
	var all total
	seeds(t, func(played int) bool { return length == 0 && played < few || time.Since(began) < length }, func(t *testing.T, seed uint64) {
		draw(seed).survives(t, &all)
	})
	t.Log(&all)
	if all.calls == 0 || all.faults == 0 || all.kills == 0 {
		t.Error("the search shows nothing")
	}
}

// seeds plays one seed after the other on each processor, for as long as there is to be another and none fails.
func seeds(t *testing.T, another func(played int) bool, play func(*testing.T, uint64)) {
	const small = 46 // the first seeds of small clusters and short loads
	first := clustertest.Setting(t, "MERIDIAN_SEARCH_SEED", small)
	var begun atomic.Int64
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for n := int(begun.Add(1)) - 1; another(n) && !t.Failed(); n = int(begun.Add(1)) - 1 {
				t.Run(strconv.Itoa(first+n), func(t *testing.T) {
					t.Logf("to play this seed again: MERIDIAN_SEARCH_SEED=%d go test -run '^%s$' ./cluster/chaos", first+n, strings.Split(t.Name(), "/")[0])
					play(t, uint64(first+n))
				})
			}
		})
	}
	all.Wait()
}

// total is what some trials were about.
type total struct {
	mu                           sync.Mutex
	virtual                      time.Duration
	calls, judged, faults, kills int // judged: for their order
}

func (a *total) String() string {
	return fmt.Sprintf("%v of virtual time: %d calls, %d of them fit into one order, %d faults, %d kills", a.virtual.Round(time.Second), a.calls, a.judged, a.faults, a.kills)
}

// trial is a cluster, and what it has to bear.
type trial struct {
	cluster bubbletest.Options
	run     chaos.Options
	disks   *rand.Rand // draws how slow the disks are; nil: they take no time
	// beside is one more judge; nil: none.
	beside func(context.Context, *bubbletest.Cluster) clients.Verdict
}

// draw draws a trial.
func draw(seed uint64) trial {
	r := rand.New(rand.NewPCG(seed, 1))
	x := trial{cluster: bubbletest.Options{
		Options:   cluster.Options{Regions: []string{"us-east-1", "eu-west-1", "ap-southeast-2"}[:1+r.IntN(3)], Nodes: 3},
		Crashable: true, Rough: bubbletest.NewRough(seed),
	}}
	if r.IntN(4) > 0 { // snapshots are made and sent all the time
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

// oneRegion is a Region that many clients call.
func oneRegion(t *testing.T, seed uint64) trial {
	return trial{
		cluster: bubbletest.Options{
			Options: cluster.Options{Regions: []string{"us-east-1"}, Nodes: 3}, Crashable: true, Rough: bubbletest.NewRough(seed),
		},
		run: chaos.Options{Seed: seed, For: 20 * time.Second, Clients: 12, Pace: 200 * time.Millisecond, History: filepath.Join(t.TempDir(), "history")},
	}
}

// play breaks the cluster in a bubble. In the end each node's event log must lead to its state.
func (x trial) play(t *testing.T) (report *chaos.Report) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, x.cluster)
		if x.disks != nil {
			x.run.Auditors = append(x.run.Auditors, (&disks{c, x.disks, x.run.For}).audit)
		}
		if x.beside != nil {
			x.run.Auditors = append(x.run.Auditors, func(ctx context.Context, _ *cluster.Cluster) clients.Verdict { return x.beside(ctx, c) })
		}
		var err error
		report, err = chaos.Run(t.Context(), c.Cluster.Cluster, x.run)
		kmstest.OK(t, err)
		for _, name := range c.File.Nodes() {
			disk, dir := c.Machines.State(name)
			place := keyengine.Place{Partition: arn.PartitionOf(layout.RegionOf(name)), Region: layout.RegionOf(name)}
			if leads, err := keystore.Verify(disk, dir, region.Domain{Place: place}, nil); err != nil || !leads.OK() {
				t.Errorf("the event log of %s does not lead to its state: %v, %q", name, err, leads.Problems)
			}
		}
	})
	return report
}

// survives plays, and fails the test if a judge finds a violation.
func (x trial) survives(t *testing.T, all *total) {
	t.Helper()
	report := x.play(t)
	for _, a := range report.Faults {
		if a.Error != "" {
			t.Logf("%s: %s", a.Text, a.Error) // with a slow disk beside, a command may say: not now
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
		case v.Judge == "logs": // it looks for files, and states are in memory
			continue
		case v.Judge == "decrypt loop" && x.disks != nil: // a disk that hangs takes a node away, and nothing excuses that
			continue
		case v.Judge == "linearizable":
			all.judged += v.Checked
		}
		if !v.OK() {
			t.Errorf("%s", v)
		}
	}
}

// disks makes the disks of nodes slow, and has them hang, while there are other faults.
type disks struct {
	machines *bubbletest.Cluster
	rand     *rand.Rand
	length   time.Duration
}

func (d *disks) audit(ctx context.Context, c *cluster.Cluster) clients.Verdict {
	v := clients.Verdict{Judge: "disks", Unit: "changes"}
	names := c.File.Nodes()
	ctx, cancel := context.WithTimeout(ctx, d.length)
	defer cancel()
	for ctx.Err() == nil {
		name := names[d.rand.IntN(len(names))]
		most := []time.Duration{0, 0, time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond, 10 * time.Second}[d.rand.IntN(6)] // not so long that a node gives up on its disk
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
	v.Notes = []string{fmt.Sprintf("the disks of %d nodes were as slow as they liked", len(names))}
	return v
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
