package sim

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// requiredCoverage lists the coverage counters that must be nonzero for TestSeeds to be meaningful.
// It omits AlarmRaised, which must never occur.
var requiredCoverage = []string{
	"FamilyCreated", "ReplicaAdded", "ReplicaReported", "MemberGone", "HandoffBegun", "HandoffAborted",
	"PrimaryRelinquished", "PrimaryTaken", "RotationStarted", "RotationActivated", "RotationSet",
	"StatusReceived", "RecordAccepted", "ReplicaCreated", "ReplicaRefused", "ReplicaCompleted",
	"MaterialImported", "Frozen", "Thawed", "HandoffRefused", "KeyEnabled", "KeyDisabled",
	"DeletionScheduled", "ReplicaDeletionAwaited", "DeletionCancelled", "KeyDeleted", "StatusAdvanced",
	"MaterialAdded", "MaterialRemoved", "MaterialPlaced", "MaterialErased", "ImportAwaited", "external: RotationActivated",
	"external: RotationStarted", "RotationAbandoned", "MaterialDescribed",
	"MemberFenced", "PrimaryForced", "Returned", "MaterialSalvaged", "FamilyEnded",
	"FamilySuspended", "PeerHeard", "FamilyResumed", "PrimaryResumed", "material lost with a history",
	"fault: Region outage", "fault: broker wiped", "fault: dropped", "fault: one-way cut",
	"fault: record without secrets", "fault: status without secrets", "fault: repeated", "fault: swizzled links", "fault: flapping link",
	"fault: broker rolled back", "fault: leader lost, applied", "fault: leader lost, not applied", "retried after a lost leader",
	"fault: Region replaced", "fault: Region stays lost", "fault: Region restored", "fault: misjudgement", "message of an earlier life",
	"done: Replicate", "done: UpdatePrimary", "done: Rotate", "done: Rotate (automatic)", "done: SetRotation", "done: Enable", "done: Disable",
	"done: ScheduleDeletion", "done: CancelDeletion", "done: Import (new)", "done: Import (again)", "done: DeleteMaterial",
	"done: FenceLost", "done: FenceLost (recovering)", "done: ForcePromote",
	"refused: Replicate", "refused: UpdatePrimary", "refused: Rotate", "refused: SetRotation", "refused: Enable", "refused: Disable",
	"refused: ScheduleDeletion", "refused: CancelDeletion", "refused: Import (new)", "refused: Import (again)", "refused: DeleteMaterial",
	"refused: FenceLost", "refused: ForcePromote",
}

// TestSeeds runs seeds, with and without operator errors, until every required coverage counter is
// nonzero. MERIDIAN_TEST_SIZE sets the minimum number of seeds in each mode (default 600).
func TestSeeds(t *testing.T) {
	seeds := uint64(sizetest.Budget(t, 600))
	seen := Coverage{}
	for base := uint64(0); ; base += seeds {
		for _, hostile := range []bool{false, true} {
			report := Run(t.Context(), Options{Base: base, Seeds: seeds, Hostile: hostile})
			t.Logf("hostile %v: %v", hostile, report)
			seen.add(report.Coverage)
			for _, f := range report.Failures {
				t.Error(f)
			}
		}
		never := slices.DeleteFunc(slices.Clone(requiredCoverage), func(name string) bool { return seen[name] > 0 })
		if t.Failed() || len(never) == 0 {
			return
		}
		if base > 10*seeds {
			t.Fatalf("never happened: %q", never)
		}
	}
}

// TestSeedRepeats checks that a seed produces the same trace in a fresh simulation and in a reused
// one.
func TestSeedRepeats(t *testing.T) {
	o := Options{Hostile: true}
	for seed := range uint64(5) {
		var first, second bytes.Buffer
		Trace(seed, o, &first)
		w := newSimulation(o)
		w.run(seed + 100)
		w.trace = &second
		w.run(seed)
		if first.Len() == 0 || !bytes.Equal(first.Bytes(), second.Bytes()) {
			t.Errorf("seed %d has two histories of %d and %d bytes", seed, first.Len(), second.Len())
		}
	}
}

// TestTraceFiltersByKey checks that a trace restricted to one key omits the other, and shows
// dropped messages and the final state.
func TestTraceFiltersByKey(t *testing.T) {
	var out strings.Builder
	for seed := range uint64(20) {
		Trace(seed, Options{Key: "1"}, &out)
	}
	for text, want := range map[string]bool{"key 1 -> ": true, "key 0": false, "a message is dropped": true, "key 1  in the end: ": true} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("the trace has %q: %v", text, !want)
		}
	}
}

// TestFailureRepeats checks that Trace reproduces each failure and that the error gives the command
// to rerun it. Retransmission is disabled so that most seeds fail.
func TestFailureRepeats(t *testing.T) {
	o := Options{Base: 1, Seeds: 20, MaxFailures: 20, noAntiEntropy: true}
	report := Run(t.Context(), o)
	if len(report.Failures) == 0 {
		t.Fatal("no invariant was violated with retransmission disabled")
	}
	for _, f := range report.Failures {
		var out bytes.Buffer
		traced := Trace(f.Seed, o, &out)
		if traced == nil || *traced != *f {
			t.Errorf("run: %v\ntrace: %v", f, traced)
		}
		if !strings.Contains(f.Error(), "meridian sim --seed "+strconv.FormatUint(f.Seed, 10)) || !strings.Contains(out.String(), "broken: ") {
			t.Errorf("the failure lacks the command to reproduce it: %v", f)
		}
	}
}

// TestRunStops checks that Run honors Options.Seeds and Options.MaxFailures.
func TestRunStops(t *testing.T) {
	if r := Run(t.Context(), Options{Seeds: 7, Workers: 3}); r.Seeds != 7 {
		t.Errorf("asked for 7 seeds, ran %d", r.Seeds)
	}
	if r := Run(t.Context(), Options{Seeds: 1000, Workers: 2, MaxFailures: 3, noAntiEntropy: true}); len(r.Failures) < 3 || len(r.Failures) > 4 {
		t.Errorf("asked to stop after 3 failures, got %d", len(r.Failures))
	}
}

func BenchmarkSeed(b *testing.B) {
	w := newSimulation(Options{})
	for seed := uint64(1); b.Loop(); seed++ {
		if f := w.run(seed); f != nil {
			b.Fatal(f)
		}
	}
}
