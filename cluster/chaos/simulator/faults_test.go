package simulator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// playSchedule runs a schedule on Regions of the given size, and requires that every fault worked and that the run
// passed.
func playSchedule(t *testing.T, regions, nodes int, text string) *Result {
	t.Helper()
	schedule, err := chaos.ParseSchedule(text)
	if err != nil {
		t.Fatal(err)
	}
	settings := Settings{Regions: operate.DefaultRegions()[:regions], Nodes: nodes, Clients: 2, Schedule: schedule}
	result, err := builtWorker(t).Run(t.Context(), Job{Trial: settings.Trial(1), Account: &Filter{}})
	if err != nil {
		t.Fatal(err)
	}
	late := slices.ContainsFunc(result.Faults, func(a chaos.Applied) bool { return a.OverrunError != "" })
	if result.Result() != "ok" {
		t.Fatalf("verdict = %s, want ok:\n%s", result.Result(), result.Report)
	}
	if result.InjectedCount != len(schedule) {
		t.Fatalf("%d of %d faults took effect, want all: %+v", result.InjectedCount, len(schedule), result.Faults)
	}
	if late {
		t.Fatalf("a fault was late: %+v", result.Faults)
	}
	return result
}

func TestLostRegionReturns(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]string{
		"promote":  "PrimaryForced",
		"fence":    "MemberFenced",
		"split":    "PrimaryForced",
		"survivor": "LifeBegun",
		"backup":   "LifeBegun",
		"empty":    "LifeBegun",
	} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			result := playSchedule(t, 2, 1, "3s lose-region us-east-1 mode "+mode+" for 1s")
			if !strings.Contains(string(result.Files[AccountFile]), want) {
				t.Errorf("the trace has no event %s", want)
			}
		})
	}
}

// Half of the fault passes between the backup and the loss, so that the backup is out of date.
func TestLossFromBackupTakesItsTime(t *testing.T) {
	t.Parallel()
	loss := playSchedule(t, 2, 1, "1s lose-region us-east-1 mode backup for 4s").Faults[0]
	if took := time.Duration(loss.End - loss.Begin); took < loss.Fault.For {
		t.Errorf("the fault took %v of virtual time, want at least %v", took, loss.Fault.For)
	}
}

// TestFencedRegionIsRebuilt leaves a Region without the keys in which it was fenced.
func TestFencedRegionIsRebuilt(t *testing.T) {
	t.Parallel()
	playSchedule(t, 2, 1, `
1s isolate eu-west-1 for 8s
2s lose-region eu-west-1 mode fence for 1s
4s lose-region eu-west-1 mode empty for 1s`)
}

func TestClogAndDivideDeposeTheLeader(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"clog us-east-1/leader for 8s", "divide us-east-1/leader for 4s"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			result := playSchedule(t, 1, 5, "1s "+fault)
			_, rest, _ := strings.Cut(string(result.Files[AccountFile]), "begun: "+fault)
			during, _, _ := strings.Cut(rest, "ended: "+fault)
			if !strings.Contains(during, "msg=leading") && !strings.Contains(during, "no longer leading") {
				t.Error("the leader was not deposed during the fault")
			}
		})
	}
}

func TestTuningReachesTheServer(t *testing.T) {
	t.Parallel()
	trial := Settings{Regions: operate.DefaultRegions()[:2], Nodes: 1, Clients: 8, Schedule: chaos.Schedule{}}.Trial(1)
	trial.Tuning = Tuning{ReadReplica: true, MaxReorderDelay: milliseconds(2000), Disk: milliseconds(50)}
	trial.Tuning.Limits.QueuedCommands = 1
	trial.For = Duration(40 * time.Second) // only one message in 50 straggles
	result, err := builtWorker(t).Run(t.Context(), Job{Trial: trial, Account: &Filter{}})
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if result.Result() != "ok" {
		t.Fatalf("verdict = %s, want ok:\n%s", result.Result(), result.Report)
	}
	for _, want := range []string{"reader us-east-1/2 ", "no-response: ", "ThrottlingException"} {
		if !strings.Contains(string(result.Files[AccountFile]), want) {
			t.Errorf("the trace lacks %q", want)
		}
	}
}

func TestConvergeEndsActiveFaultsAndDelaysLaterOnes(t *testing.T) {
	t.Parallel()
	result := playSchedule(t, 2, 1, `
1s     kill us-east-1 for 5s
1s     lag by 1m for 5s
2s     converge
2100ms rotate`)
	kill, converge, rotate := result.Faults[0], result.Faults[2], result.Faults[3]
	if kill.Fault.Kind != chaos.Kill {
		kill = result.Faults[1]
	}
	if lasted := time.Duration(kill.End - kill.Begin); lasted > 4*time.Second || kill.End > converge.Begin {
		t.Errorf("the kill lasted %s: %+v", lasted, result.Faults)
	}
	if gap := time.Duration(rotate.Begin - converge.End).Round(time.Millisecond); gap != 100*time.Millisecond {
		t.Errorf("the next fault began %s after convergence", gap)
	}
	converged := slices.IndexFunc(result.Verdicts, func(v clients.Verdict) bool { return v.Checker == "settled" })
	if v := result.Verdicts[converged]; v.Checked != 4 {
		t.Errorf("want both links checked twice: %v", v)
	}
}

func TestWholeRegionSlowsDown(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"starve", "slow-disk"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			result := playSchedule(t, 1, 3, "1s "+kind+" us-east-1 by 400ms for 4s")
			i := slices.IndexFunc(result.ByOp, func(c chaos.Count) bool { return c.Name == "UpdateKeyDescription" })
			if slowest := result.ByOp[i].Slowest; slowest < 200*time.Millisecond || len(result.Faults[0].Nodes) != 3 {
				t.Errorf("the slowest write took %s of virtual time: %+v", slowest, result.Faults)
			}
		})
	}
}

func TestSkewOverlapsOtherNodeFaults(t *testing.T) {
	t.Parallel()
	result := playSchedule(t, 1, 3, `
1s skew us-east-1/leader by 960h for 4s
2s isolate us-east-1/leader for 2s`)
	if result.Situations[ElectionInSkew] == 0 {
		t.Errorf("no election met the wrong clock: %+v", result.Faults)
	}
}
