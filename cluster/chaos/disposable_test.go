package chaos_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const tenDays = 10 * 24 * time.Hour

var twoRegions = chaos.Shape{Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1}

// runInTwoRegions returns the report of a run that must pass, and how far it has advanced the clock. setUp may be nil.
func runInTwoRegions(
	t *testing.T, isDisposable bool, o chaos.Options, setUp func(*bubbletest.Cluster),
) (report *chaos.Report, advanced time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: twoRegions.Regions, Nodes: 1}})
		if setUp != nil {
			setUp(c)
		}
		o.Disposable = isDisposable
		var err error
		report, err = chaos.Run(t.Context(), c.Cluster.Cluster, o)
		kmstest.OK(t, err)
		file, err := layout.ReadCluster(c.Dir)
		kmstest.OK(t, err)
		advanced = time.Duration(file.ClockOffsetSeconds) * time.Second
	})
	for _, v := range report.Verdicts {
		if !v.OK() && v.Checker != "logs" { // that one needs on-disk state
			t.Error(v)
		}
	}
	return report, advanced
}

// oneAdvance returns options whose only generated fault is a clock advance, and that schedule as it is printed.
func oneAdvance() (chaos.Options, chaos.Schedule) {
	o := chaos.Options{For: 5 * time.Second, Clients: 1, Pace: time.Second, Kinds: []chaos.Kind{chaos.Clock}}
	return o, chaos.GenerateFaults(o.Seed, twoRegions, o.For, o.Kinds)
}

func TestOnlyDisposableClusterGetsLongAdvances(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o, printed := oneAdvance()
	for _, test := range []struct {
		name       string
		disposable bool
		schedule   chaos.Schedule
		extra      time.Duration
	}{
		{"generated", true, nil, tenDays},
		{"the user's schedule", true, printed, 0},
		{"the user's cluster", false, nil, 0},
	} {
		o.Schedule = test.schedule
		report, advanced := runInTwoRegions(t, test.disposable, o, nil)
		if want := printed[0].By + test.extra; advanced != want {
			t.Errorf("%s: the clock advanced by %v, want %v", test.name, advanced, want)
		}
		if late := report.Faults[0].OverrunError; late != "" {
			t.Errorf("%s: the advance is incomplete: %s", test.name, late)
		}
		if report.Schedule != printed.String() {
			t.Errorf("%s: the report offers the schedule %q, want %q", test.name, report.Schedule, printed)
		}

		var page strings.Builder
		kmstest.OK(t, report.WriteHTML(&page))
		if got, want := strings.Contains(page.String(), "ten days longer"), test.extra > 0; got != want {
			t.Errorf("%s: the report mentions longer advances: %t, want %t", test.name, got, want)
		}
	}
}

func TestSlowLongAdvanceJumps(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o, printed := oneAdvance()
	// Each deletion is a step of the advance, which then waits for the slow link.
	manySlowSteps := func(c *bubbletest.Cluster) {
		east, west := c.KMS("us-east-1"), c.KMS("eu-west-1")
		for range 30 {
			key := east.Make(true)
			replica := &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: new("eu-west-1")}
			_, err := east.ReplicateKey(context.Background(), replica)
			kmstest.OK(t, err)
			time.Sleep(2 * time.Second)
			deletion := &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: new(int32(7))}
			_, err = west.ScheduleKeyDeletion(context.Background(), deletion)
			kmstest.OK(t, err)
		}
		rule := fault.Rule{Kind: fault.Delay, A: "us-east-1", B: "eu-west-1", Latency: 300 * time.Millisecond}
		kmstest.OK(t, c.AddFaults(context.Background(), rule))
	}
	report, advanced := runInTwoRegions(t, true, o, manySlowSteps)
	wantVerdict(t, report, "schedule", "ok", "incomplete: ", "the clock jumps the rest")
	if want := printed[0].By + tenDays; advanced != want {
		t.Errorf("the clock advanced by %v, want %v", advanced, want)
	}
	if took := time.Duration(report.Faults[0].End - report.Faults[0].Begin); took > 11*time.Second {
		t.Errorf("the advance took %v of virtual time, want about 10s", took)
	}
}

func TestAdvanceThatMissesARegionIsIncomplete(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	schedule, err := chaos.ParseSchedule("0s kill eu-west-1 --for 3s\n1s clock advance 1h")
	kmstest.OK(t, err)
	o := chaos.Options{For: 4 * time.Second, Clients: 1, Pace: time.Second, Schedule: schedule}
	report, _ := runInTwoRegions(t, false, o, nil)
	wantVerdict(t, report, "schedule", "ok", "incomplete: 1s clock ahead 1h0m0s: eu-west-1 could not be reached")
	if strings.Contains(report.String(), "longer than planned") {
		t.Errorf("the advance counts as slow:\n%s", report)
	}
}

func TestNodeClientsObeyPace(t *testing.T) {
	t.Parallel()
	o := chaos.Options{For: 5 * time.Second, Clients: 2, Pace: time.Hour, ExtraClients: true, Schedule: chaos.Schedule{}}
	report, _ := runInTwoRegions(t, true, o, nil)
	for _, name := range []string{"reader us-east-1/1", "reader eu-west-1/1", "mover 3", "deleter 3"} {
		i := slices.IndexFunc(report.ByClient, func(c chaos.Count) bool { return strings.HasPrefix(c.Name, name) })
		if i < 0 {
			t.Fatalf("%s sent no request", name)
		}
		const firstStep = 2 // CreateKey and ReplicateKey
		if c := report.ByClient[i]; c.OK+c.Rejected > firstStep {
			t.Errorf("%s sent %d requests, want at most %d", c.Name, c.OK+c.Rejected, firstStep)
		}
	}
}

func TestReplicasAreAskedToActAsPrimary(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := chaos.Options{For: 8 * time.Second, Clients: 2, ExtraClients: true, FamiliesOnly: true}
	o.Operations = []string{"UpdatePrimaryRegion"}
	o.Schedule = chaos.Schedule{}
	o.History = filepath.Join(t.TempDir(), "run.jsonl")
	runInTwoRegions(t, true, o, nil)
	file, err := os.Open(o.History)
	kmstest.OK(t, err)
	defer file.Close()
	h, err := history.Read(file)
	kmstest.OK(t, err)

	isRejectedProbe := func(e history.Entry) bool {
		return strings.HasPrefix(e.Client, "prober ") && e.Operation == "UpdatePrimaryRegion" && e.Outcome == history.Rejected
	}
	if !slices.ContainsFunc(h.Entries, isRejectedProbe) {
		t.Error("no replica was asked for a move after the load")
	}

	sawReplica := map[string]bool{} // by client, in its previous request
	requests, moves := 0, 0
	for _, e := range h.Entries {
		if sawReplica[e.Client] && strings.HasPrefix(e.Client, "mover ") {
			requests++
			if e.Operation == "UpdatePrimaryRegion" {
				moves++
			}
		}
		sawEnabled := e.Operation == "DescribeKey" && e.Response.State == "Enabled"
		sawReplica[e.Client] = sawEnabled && e.Response.Primary != e.Region
	}
	if moves <= requests/6 {
		t.Errorf("%d of %d requests to replicas are moves, want about a third", moves, requests)
	}
}
