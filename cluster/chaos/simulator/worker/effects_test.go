package main

import (
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

func TestEffectsOutlastCrashAfterConvergence(t *testing.T) {
	const region, crashed, armed = "us-east-1", "us-east-1/1", "us-east-1/2"
	trial := simulator.Trial{Regions: []string{region}, Nodes: 3}
	var w *world
	defer ignoreLeaks(&w)
	synctest.Test(t, func(t *testing.T) {
		w = newWorld(t, nodetest.TempDir(t), simulator.Job{Trial: trial})
		defer w.log.close()
		kmstest.OK(t, w.start())
		kmstest.OK(t, w.c.Machines.Kill(crashed))
		synctest.Wait()
		trap := w.c.Machines.Trap(armed, "write entries")

		report := &chaos.Report{Verdicts: []clients.Verdict{{Judge: "settled", Checked: 1}}}
		if verdict := w.checkEffects(report); verdict.Undecided != "" {
			t.Errorf("the checker is undecided (%s), want a verdict", verdict.Undecided)
		}
		if !w.isReady(t.Context(), &w.c.File.Regions[0]) {
			t.Error("the Region is not ready after the check, want it ready")
		}

		w.c.KMS(region).Make(false)
		synctest.Wait()
		select {
		case <-trap:
			t.Errorf("%s reached its crash point after the check, want it disarmed", armed)
		default:
		}
	})
}
