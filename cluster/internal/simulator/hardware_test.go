package simulator

import (
	"regexp"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// TestNodesExitOnBadDisks plays the faults that end a node in the middle of a write. They need the worker,
// because in an ordinary bubble, time stops while a goroutine waits for the dead node's locks.
func TestNodesExitOnBadDisks(t *testing.T) {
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
	if result.Word() != "ok" || result.Worked != len(schedule) {
		t.Errorf("%s%+v", result.Report, result.Faults)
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
