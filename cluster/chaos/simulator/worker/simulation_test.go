package main

import (
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestHardwareFaults plays each fault that only a simulation has. That needs no patched runtime.
func TestHardwareFaults(t *testing.T) {
	sizetest.Slow(t)
	schedule, err := chaos.ParseSchedule(`
1s  power-loss us-east-1 for 1s
5s  skew us-east-1/leader by -960h for 2s
8s  slow-disk us-east-1/2 by 100ms for 2s
11s corrupt us-east-1/leader
22s hung-disk us-east-1/leader for 40s
`)
	if err != nil {
		t.Fatal(err)
	}
	settings := simulator.Settings{Regions: []string{"us-east-1"}, Clients: 2, Pace: time.Second, Schedule: schedule}
	var w *simulation
	defer ignoreLeaks(&w)
	synctest.Test(t, func(t *testing.T) {
		w = newSimulation(t, nodetest.TempDir(t), simulator.Job{Trial: settings.Trial(1)})
		result := w.play()
		w.log.close()
		if result.Report == nil {
			t.Fatal(result.Rejected)
		}
		if result.Result() != "ok" {
			t.Errorf("verdict = %s, want ok:\n%s", result.Result(), result.Report)
		}
		if result.InjectedCount != len(schedule) {
			t.Errorf("%d of %d faults took effect, want all: %+v", result.InjectedCount, len(schedule), result.Faults)
		}
		if result.Situations[simulator.ExitOnHungDisk] == 0 {
			t.Errorf("situations %v lack %q", result.Situations, simulator.ExitOnHungDisk)
		}
		var account strings.Builder
		if err := w.writeAccount(&account, result.Report, simulator.Filter{From: 4 * time.Second}); err != nil {
			t.Fatal(err)
		}
		for text, want := range map[string]bool{
			"armed: power-loss": false, "begun: skew": true, "entering leader state": true, " response ": true,
		} {
			if strings.Contains(account.String(), text) != want {
				t.Errorf("the account contains %q: %v", text, !want)
			}
		}
	})
}

// TestNoCrashAfterHeal restarts the nodes after a run in which a restart could crash them.
func TestNoCrashAfterHeal(t *testing.T) {
	sizetest.Slow(t)
	schedule, err := chaos.ParseSchedule("1s kill us-east-1/leader for 100ms")
	kmstest.OK(t, err)
	settings := simulator.Settings{Regions: []string{"us-east-1"}, Clients: 1, Pace: time.Second, Schedule: schedule}
	trial := settings.Trial(1)
	trial.Tuning.TornWrites = true
	var w *simulation
	defer ignoreLeaks(&w)
	synctest.Test(t, func(t *testing.T) {
		w = newSimulation(t, nodetest.TempDir(t), simulator.Job{Trial: trial})
		defer w.log.close()
		if result := w.play(); result.Report == nil {
			t.Fatal(result.Rejected)
		}

		nodes := w.c.File.Nodes()
		for range 15 {
			for _, name := range nodes {
				kmstest.OK(t, w.c.EndNode(t.Context(), name, false))
			}
			before := maps.Clone(w.crashes)
			kmstest.OK(t, w.c.Start(t.Context(), nodes...))
			time.Sleep(3 * time.Second)
			if !maps.Equal(w.crashes, before) {
				t.Fatalf("crashes by node = %v after a restart, want %v", w.crashes, before)
			}
		}
	})
}
