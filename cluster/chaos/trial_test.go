package chaos_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// A trial is a cluster configuration and the chaos run to perform on it. It serves the tests that add a
// checker of their own; package simulator searches with the usual ones.
type trial struct {
	cluster bubbletest.Options
	run     chaos.Options
	// extraChecker, if non-nil, runs as an additional auditor during the trial.
	extraChecker func(context.Context, *bubbletest.Cluster) clients.Verdict
}

// oneRegion returns a trial with a single three-node Region and many clients.
func oneRegion(t *testing.T, seed uint64) trial {
	return trial{
		cluster: bubbletest.Options{
			Options:   operate.Options{Regions: []string{"us-east-1"}, Nodes: 3},
			Crashable: true,
			Crasher:   bubbletest.NewCrasher(seed),
			Change:    delayApplies,
		},
		run: chaos.Options{
			Seed:    seed,
			For:     20 * time.Second,
			Clients: 12,
			Pace:    200 * time.Millisecond,
			History: filepath.Join(t.TempDir(), "history"),
		},
	}
}

func delayApplies(c *node.Config) { c.Machine.OnWrite = testkit.DelayApplies(c.Machine.OnWrite) }

// play runs the trial in a synctest bubble and then checks that replaying each node's event log
// reproduces its state.
func (trial trial) play(t *testing.T) (report *chaos.Report) {
	inBubble(t, trial.run.Seed, func(t *testing.T) {
		c := bubbletest.New(t, trial.cluster)
		if trial.extraChecker != nil {
			audit := func(ctx context.Context, _ *operate.Cluster) clients.Verdict { return trial.extraChecker(ctx, c) }
			trial.run.Auditors = append(trial.run.Auditors, audit)
		}
		trial.run.BeforeHeal = c.EndCrashes
		var err error
		report, err = chaos.Run(t.Context(), c.Cluster.Cluster, trial.run)
		kmstest.OK(t, err)
		for _, name := range c.File.Nodes() {
			disk, dir := c.Machines.State(name)
			place := keyengine.Place{Partition: arn.PartitionOf(layout.RegionOf(name)), Region: layout.RegionOf(name)}
			found, err := statedb.Verify(disk, dir, region.Domain{Place: place}, nil)
			if err != nil || len(found.Problems) > 0 {
				t.Errorf("replaying the event log of %s does not reproduce its state: %v, %q",
					name, err, found.Problems)
			}
		}
	})
	return report
}

// linearizableCalls names the counter of the requests that were checked for linearizability.
const linearizableCalls = "calls checked for linearizability"

// check runs the trial, counts what it did, and returns the first verdict that does not pass.
func (trial trial) check(t *testing.T, stats *counters) *violation {
	report := trial.play(t)
	stats.add("virtual seconds", int(time.Duration(report.End).Seconds()))
	stats.add("calls", report.Calls)
	stats.add("faults", report.InjectedCount)
	stats.add("kills", trial.cluster.Crasher.Kills)
	for _, v := range report.Verdicts {
		if v.Checker == "linearizable" {
			stats.add(linearizableCalls, v.Checked)
		}
		if v.Checker == "schedule" { // a trial's faults are generated, even if it passes them as a schedule
			continue
		}
		if !v.OK() && v.Checker != "logs" { // that one needs on-disk state; play verifies the in-memory state
			return &violation{property: checkers, text: v.String()}
		}
	}
	return nil
}
