package integration_test

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// These tests check the guarantee of convergence in docs/reliability.md: once faults have ended, each change arrives
// within the longest configured lag and two minutes, even while writes continue. They read each change in the Region
// that it must reach. TESTING.md lists what they leave out.
//
// A seed fixes the case but not the order of its goroutines, so a failure may take several runs to repeat. A partition
// that fills a connection would stop virtual time, so TestLastingPartitionWithBacklog in package e2e covers that.

// guaranteedSlack is how much longer than the longest lag a change may take.
const guaranteedSlack = 2 * time.Minute

const govCloud, china = "us-gov-west-1", "cn-north-1"

// A lastingCase is a combination of load and faults. The faults begin in the order of the fields.
type lastingCase struct {
	nodes   int    // per Region; 0 selects the in-memory server of `meridian serve`
	foreign string // a Region of another AWS partition, if any

	restore      bool // to a point some days back, with the current key rings
	lateRegion   bool // that point precedes the first record of one Region
	lag          string
	steadyWriter bool
	partition    time.Duration
	disaster     disaster
	backlog      int // keys

	slack time.Duration // replaces guaranteedSlack
}

type disaster string

const (
	emptied   disaster = "recover-region --empty"
	recovered disaster = "recover-region --backup"
	promoted  disaster = "force-promote"
	fenced    disaster = "fence"
)

func (c lastingCase) run(t *testing.T) {
	t.Logf("%+v", c)
	synctest.Test(t, func(t *testing.T) {
		r := startLasting(t, c)
		if c.restore {
			r.startRestored()
		}
		r.injectFaults()
		r.checkArrivals()
	})
}

// TestLastingReplication runs cases in which replication once stopped. Their limits are tighter than the guarantee.
func TestLastingReplication(t *testing.T) {
	sizetest.Slow(t)
	for name, c := range map[string]lastingCase{
		"busy key":                          {lag: "classes: {appearance: 40s, properties: 40s}", steadyWriter: true},
		"busy replica":                      {lag: "classes: {status: 100s}", steadyWriter: true},
		"busy key after a promotion":        {lag: "classes: {primary: 40s}", steadyWriter: true, disaster: promoted},
		"backlog":                           {nodes: 1, partition: 5 * time.Minute, backlog: 1000},
		"restore":                           {nodes: 1, restore: true},
		"restore to before a Region":        {nodes: 1, restore: true, lateRegion: true},
		"promotion beside GovCloud":         {foreign: govCloud, disaster: promoted},
		"fence beside China, after restore": {nodes: 1, foreign: china, restore: true, disaster: fenced},
		"emptied Region in memory":          {disaster: emptied},
	} {
		c.slack = 20 * time.Second
		t.Run(name, c.run)
	}
}

// TestLastingReplicationSearch runs seeded combinations. A seed fixes the case, but not the order of its goroutines.
func TestLastingReplicationSearch(t *testing.T) {
	sizetest.Slow(t)
	first := sizetest.Seed(t, 1)
	for seed := first; seed < first+sizetest.Budget(t, 5); seed++ {
		t.Run(fmt.Sprint("seed ", seed), generateLastingCase(seed).run)
	}
}

func generateLastingCase(seed int) (c lastingCase) {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	logUniform := func(most float64) float64 { return math.Pow(most, r.Float64()) }

	c.nodes = oneOf(r, 0, 0, 1, 1, 3)
	c.foreign = oneOf(r, "", "", govCloud, china)
	c.disaster = oneOf(r, "", emptied, recovered, promoted, fenced)
	if c.nodes == 0 && c.disaster == recovered { // that takes a data directory
		c.disaster = emptied
	}
	c.restore = c.nodes > 0 && r.IntN(3) == 0
	c.lateRegion = c.restore && r.IntN(2) == 0

	var classes []string
	for _, class := range lagprofile.Classes() {
		most := int(logUniform(300))
		delay := oneOf(r, "0s", fmt.Sprintf("%ds", most), fmt.Sprintf("{uniform: [0s, %ds]}", most))
		classes = append(classes, fmt.Sprintf("%s: %s", class, delay))
	}
	custom := fmt.Sprintf("{seed: %d, classes: {%s}}", seed, strings.Join(classes, ", "))
	c.lag = oneOf(r, "", "aws-like", "azure-mhsm-like", custom, custom, custom)

	c.steadyWriter = r.IntN(4) > 0
	c.partition = oneOf[time.Duration](r, 0, 1, 1) * time.Duration(logUniform(time.Hour.Seconds())) * time.Second
	c.backlog = oneOf(r, 0, 1) * int(logUniform(3000))
	return c
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// A change is an acknowledged write that must reach another Region.
type change struct {
	what      string
	writtenAt time.Time
	arrived   func() error // reads that Region
}

// checkArrivals runs from the end of the faults. It reads each change at its deadline.
func (r *lastingRun) checkArrivals() {
	faultsEnded := time.Now()
	limit := r.longestLag + cmp.Or(r.slack, guaranteedSlack)
	stopWriter := r.startWriter(0)
	defer stopWriter()
	stopWaiting := keepRunning(r.t.Context(), r.checkWait)
	defer stopWaiting()

	for i := 0; i < len(r.changesSoFar()); i++ {
		c := r.changesSoFar()[i]
		start := c.writtenAt
		if start.Before(faultsEnded) {
			start = faultsEnded
		}
		time.Sleep(time.Until(start.Add(limit)))
		if err := c.arrived(); err != nil {
			r.t.Fatalf("%s has not arrived %v after %v: %v", c.what, limit, start, err)
		}
		if time.Since(faultsEnded) > limit*3/2 {
			stopWriter()
		}
	}
	stopWaiting()

	// A change can cause others, such as a status and the primary's response to that. Each has its own lag.
	ctx, cancel := context.WithTimeout(r.t.Context(), 4*limit)
	defer cancel()
	if _, err := r.Client().AwaitConverged(ctx); err != nil {
		r.t.Fatalf("every change has arrived, but the wait for convergence fails: %v", err)
	}
}

// checkWait waits for convergence, as `lag --wait-converged` does. If that succeeds, the earlier changes must have
// arrived. A wait polls often, so this one gives up soon, and pauses before the next.
func (r *lastingRun) checkWait(ctx context.Context) {
	timeout := 30 * time.Second
	if r.backlog > 100 {
		timeout = time.Second
	}
	earlier := r.changesSoFar()
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := r.Client().AwaitConverged(wait); err == nil {
		for _, c := range earlier[r.confirmed:] {
			if err := c.arrived(); err != nil {
				r.t.Errorf("the wait for convergence has succeeded, but %s has not arrived: %v", c.what, err)
				break
			}
		}
		r.confirmed = len(earlier)
	}
	wake.Sleep(ctx, max(r.longestLag/4, 5*time.Second))
}

// keepRunning calls f again and again, until stop cancels its context.
func keepRunning(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			f(ctx)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func TestSealingKeyRotatesAfterRestore(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		r := startLasting(t, lastingCase{nodes: 1, restore: true})
		dir := r.restoreDaysLater()

		var ring *keyring.Ring
		r.onStart = func(c *node.Config) {
			if c.Region.Name == east {
				ring = c.Ring
			}
		}
		r.serveAfter(0, dir, r.regions()...)
		restored := ring.SealingStep()
		r.serveAfter(24*time.Hour, dir, r.regions()...)
		if got := ring.SealingStep(); got != restored+1 {
			t.Errorf("a day after a restore at step %d, the sealing key is at step %d", restored, got)
		}
	})
}
