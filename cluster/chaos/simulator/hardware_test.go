package simulator

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// TestNodesExitOnBadDisks plays the faults that end a node in the middle of a write. They need the worker,
// because in an ordinary bubble, time stops while a goroutine waits for the dead node's locks.
func TestNodesExitOnBadDisks(t *testing.T) {
	t.Parallel()
	schedule, err := chaos.ParseSchedule(`
1s  power-loss us-east-1/leader for 1s
4s  full-disk us-east-1/leader for 3s
9s  failing-disk us-east-1/leader for 3s
14s corrupt us-east-1/1 file raft-log
22s corrupt us-east-1/2 file state
30s corrupt us-east-1/3 file snapshot
`)
	if err != nil {
		t.Fatal(err)
	}
	settings := Settings{Regions: []string{"us-east-1"}, Clients: 4, Pace: 200 * time.Millisecond, Schedule: schedule}
	trial := settings.Trial(1)
	trial.Tuning.SnapshotEvery = 20
	result, err := builtWorker(t).Run(t.Context(), Job{Trial: trial})
	if err != nil {
		t.Fatal(err)
	}
	if result.Result() != "ok" {
		t.Errorf("verdict = %s, want ok:\n%s", result.Result(), result.Report)
	}
	if result.InjectedCount != len(schedule) {
		t.Errorf("%d of %d faults took effect, want all: %+v", result.InjectedCount, len(schedule), result.Faults)
	}
	for _, want := range []string{
		"the power is off", "exited: .*no space left", "exited: .*input/output error",
		"damaged raft.db", "damaged state/", "damaged (meta.json|state.bin)",
	} {
		if !regexp.MustCompile(want).Match(result.Files[LogFile]) {
			t.Errorf("the logs lack %q", want)
		}
	}
}

// TestPowerLossDropsUnsyncedWrites also fails if the server omits a sync that it needs in order to restart.
func TestPowerLossDropsUnsyncedWrites(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("syncs are observed only on Linux")
	}
	var schedule chaos.Schedule
	for i := range 8 {
		at := time.Duration(1+5*i) * time.Second
		schedule = append(schedule, chaos.Fault{At: at, Kind: "power-loss", Places: []string{"us-east-1"}, For: time.Second})
	}
	trial := Settings{Regions: []string{"us-east-1"}, Nodes: 1, Clients: 2, Schedule: schedule}.Trial(1)
	trial.Tuning.SnapshotEvery = 8
	result, err := builtWorker(t).Run(t.Context(), Job{Trial: trial})
	if err != nil {
		t.Fatal(err)
	}
	if result.Result() != "ok" {
		t.Error(result.Report)
	}
	for _, want := range []string{"during a sync of raft/raft.db", "the disk loses .* of audit/00000001.jsonl"} {
		if !regexp.MustCompile(want).Match(result.Files[LogFile]) {
			t.Errorf("the logs lack %q", want)
		}
	}
}

func TestImpossibleInputIsRejected(t *testing.T) {
	t.Parallel()
	corrupt := chaos.Schedule{{Kind: "corrupt", Places: []string{"us-east-1/1"}}}
	for want, settings := range map[string]Settings{
		"use --nodes 3":  {Regions: []string{"us-east-1"}, Nodes: 1, Schedule: corrupt},
		"another Region": {Regions: []string{"us-east-1"}, Nodes: 1, Schedule: chaos.Schedule{{Kind: "converge"}}},
		"AWS partitions": {Regions: []string{"us-east-1", "cn-north-1"}, Nodes: 1},
	} {
		_, err := builtWorker(t).Run(t.Context(), Job{Trial: settings.Trial(1)})
		if !errors.Is(err, operate.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a usage error with %q", err, want)
		}
	}
}

func TestWorkerEndsWithItsParent(t *testing.T) {
	t.Parallel()
	path, dir := builtWorker(t).Worker, t.TempDir()
	job, err := json.Marshal(Job{Trial: Settings{For: time.Hour}.Trial(1), Attached: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, JobFile), job, 0o600); err != nil {
		t.Fatal(err)
	}
	out, _ := exec.CommandContext(t.Context(), path, dir).CombinedOutput() // its standard input is empty
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the worker left its directory (%v): %s", err, out)
	}
}
