package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/evidence"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestShrinkOnRealProcesses(t *testing.T) {
	schedule, err := chaos.ParseSchedule("1s rotate\n2s isolate a/follower for 1s\n2s kill a/leader for 1s\n9s roll a")
	kmstest.OK(t, err)
	failure := &chaos.Report{Seed: 7, Shape: chaos.Shape{Nodes: 5}}
	failure.Verdicts = []clients.Verdict{{Checker: "fresh", Violation: "stale", Example: []history.Entry{{End: 3e9}}}, {Checker: "logs"}}
	for _, f := range schedule {
		failure.Faults = append(failure.Faults, chaos.Applied{Fault: f, Begin: int64(f.At)})
	}

	for name, tc := range map[string]struct {
		nodes   int // that the defect needs
		rounds  int
		kinds   []chaos.Kind
		runTime time.Duration
		runs    int
		want    string
	}{
		"no fault": {1, 1, nil, time.Second, 1, "rerun: m chaos --seed 7 --nodes 1 --for 20s --faults none\n"},
		"one node": {1, 1, []chaos.Kind{chaos.Rotate}, time.Second, 7, "that failed: 1 node per Region, 1 fault, 6s\n"},
		"two faults": {
			5, 1,
			[]chaos.Kind{chaos.Isolate, chaos.Kill},
			time.Second, 12,
			`rerun: printf '%s\n' '2s isolate a/follower for 1s' '2s kill a/leader for 1s' | ` +
				"m chaos --seed 7 --nodes 5 --for 8s --schedule /dev/stdin\n",
		},
		"rare race":   {5, 3, []chaos.Kind{chaos.Kill}, time.Second, 9, "that failed: 5 nodes per Region, 1 fault in 7 rounds"},
		"names":       {5, 1, []chaos.Kind{chaos.Kill}, time.Second, 12, "20s (2s kill a/leader for 1s): fails\n"},
		"never again": {7, 1, nil, time.Second, 10, "no smaller case failed"},
		"time limit":  {5, 1, nil, time.Hour, 1, "cut short; the smallest case so far: 5 nodes per Region, 4 faults"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var played []string
			evidenceDir, smallest := t.TempDir(), ""
			play := func(_ context.Context, c *chaosFlags) (*chaos.Report, *evidence.Files, error) {
				time.Sleep(tc.runTime)
				run := fmt.Sprint(c.tempCluster.Nodes, c.Schedule, c.For)
				if slices.Contains(played, run) {
					t.Errorf("%s: %s runs twice", name, run)
				}
				if c.Tour {
					t.Errorf("%s: a rerun has the tour, which has not found the violation", name)
				}
				played = append(played, run)
				dir, err := os.MkdirTemp(evidenceDir, "")
				kmstest.OK(t, err)
				kept := &evidence.Files{Recording: filepath.Join(dir, "run.jsonl")}
				kept.Saved = report.Facts{{Name: "recording", Value: kept.Recording}}
				isAbsent := func(k chaos.Kind) bool {
					return strings.Count(c.Schedule.String(), string(k)) < tc.rounds
				}
				if c.tempCluster.Nodes < tc.nodes || slices.ContainsFunc(tc.kinds, isAbsent) {
					return &chaos.Report{Verdicts: []clients.Verdict{{Checker: "logs", Violation: "another"}}}, kept, nil
				}
				smallest = dir
				return failure, kept, nil
			}
			var notes strings.Builder
			o := chaosFlags{Options: chaos.Options{For: 20 * time.Second, Tour: true}, rerunShrunk: report.Rerun{Program: "m"}}
			(&app{err: &notes}).shrinkRun(t.Context(), o, failure, play)
			if !strings.Contains(notes.String(), tc.want) {
				t.Errorf("%s: the output lacks %q:\n%s", name, tc.want, &notes)
			}
			left, _ := filepath.Glob(filepath.Join(evidenceDir, "*"))
			if strings.Join(left, " ") != smallest || !strings.Contains(notes.String(), smallest) {
				t.Errorf("%s: the evidence in %q remains, want that in %q to remain and be named", name, left, smallest)
			}
			if len(played) > tc.runs {
				t.Errorf("%s: got the reruns %q, want at most %d", name, played, tc.runs)
			}
		})
	}
}
