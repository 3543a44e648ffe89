package simulator

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/keyengine/mutanttest"
)

// A mutant is a defect that only shows under faults, and the cluster and first seed with which to find it.
type mutant struct {
	defect         string
	regions, nodes int
	seed           uint64
	edits          [][3]string
}

const root = "../../../"

var mutants = []mutant{{
	"a follower ignores the snapshot that it receives", 1, 3, 176, [][3]string{
		{root + "region/keystore/restore.go", "if s.contains(in.header.Meta) {", "if true {"},
	},
}, {
	"a leader that inherits keys does not replicate", 2, 1, 29, [][3]string{
		{root + "region/leader_term.go", "if r.relay != nil {", "if r.relay != nil && r.Store.Applied().Seq < 10 {"},
	},
}, {
	"a restarted node applies entries again", 1, 1, 18, [][3]string{
		{root + "region/keystore/apply.go", "if e.Index > s.Meta().Index {", "if true {"},
	},
}, {
	"the state is not flushed before the Raft log is truncated", 1, 1, 50, [][3]string{{
		root + "region/keystore/snapshot.go",
		"s.view.gen.db.Flush(); err != nil {\n\t\treturn nil, ", "error(nil); err != nil {\n\t\treturn nil, ",
	}},
}, {
	"a half-saved key ring does not open", 1, 1, 42, [][3]string{
		{root + "keyengine/keyring/store.go", "Decode(b, after); err == nil", "Decode(b, root); err == nil"},
	},
}}

// TestMutants checks that a search finds each mutant, and that the failure replays and shrinks. Any change to
// the code changes what a seed does, so the search continues after the recorded one.
func TestMutants(t *testing.T) {
	edits := map[string][][3]string{}
	for _, m := range mutants {
		edits[m.defect] = m.edits
	}
	worker := filepath.Join(t.TempDir(), WorkerName)
	build := exec.CommandContext(t.Context(), "go", "run", root+"scripts/simgo",
		"build", "-overlay", mutanttest.Overlay(t, edits), "-o", worker, "./worker")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the mutants: %v\n%s", err, out)
	}
	for _, m := range mutants {
		t.Run(m.defect, func(t *testing.T) {
			t.Parallel()
			mutated := Runner{Worker: worker, Env: []string{"MERIDIAN_MUTANT=" + m.defect}}
			failure := m.find(t, mutated)
			checkReplays(t, mutated, failure, 10)
			small := mutated.Shrink(t.Context(), failure, func(ShrinkStep) {})
			t.Logf("shrunk to %s and the operations %v:\n%s\n%s",
				small.Trial, small.Trial.Operations, strings.Join(small.Trial.Faults, "\n"), small.problem())
			if n := len(small.Trial.Faults); n < 1 || n > 5 {
				t.Errorf("it needs %d faults, want 1 to 5", n)
			}
			checkReplays(t, mutated, small, 1)
			control, err := Runner{Worker: worker}.Run(t.Context(), Job{Trial: small.Trial})
			if err != nil {
				t.Fatal(err)
			}
			if control.problem() != "" {
				t.Errorf("it also fails without the mutant: %s", control.problem())
			}
		})
	}
}

// find searches with all kinds of fault, and returns the first violation.
func (m mutant) find(t *testing.T, runner Runner) *Result {
	search := Search{
		Runner:   runner,
		Settings: Settings{Regions: cluster.DefaultRegions()[:m.regions], Nodes: m.nodes, For: 20 * time.Second},
		First:    m.seed,
		Seeds:    200,
		Workers:  1,
	}
	summary, err := search.Run(t.Context())
	if err != nil || summary.Failure == nil || !summary.Failure.Violated() {
		t.Fatalf("the search did not find the mutant: %v\n%s", err, summary)
	}
	failure := summary.Failure
	t.Logf("seed %d fails, with %s: %s", failure.Seed, failure.Trial, failure.problem())
	return failure
}

// checkReplays checks that the file of a failed trial gives the same run and the same violation each time.
func checkReplays(t *testing.T, runner Runner, failure *Result, times int) {
	file, err := json.Marshal(failure.Trial)
	if err != nil {
		t.Fatal(err)
	}
	trial, err := ParseTrial(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := range times {
		again, err := runner.Run(t.Context(), Job{Trial: trial})
		if err != nil {
			t.Fatal(err)
		}
		if again.Fingerprint != failure.Fingerprint || again.problem() != failure.problem() {
			t.Fatalf("replay %d differs: %s\n%s", i+1, differ(failure, again), again.problem())
		}
	}
}
