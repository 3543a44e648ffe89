package simulator

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/mutanttest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// buildDefects returns a worker that contains all defects, of which MERIDIAN_MUTANT selects one. Unless
// MERIDIAN_MUTANTS is set, it only checks that the defects still apply, and skips the test.
func buildDefects(t *testing.T) (worker string) {
	edits := map[string][][3]string{}
	for _, d := range defects {
		edits[d.name] = [][3]string{{root + d.file, d.text, d.replacement}}
	}
	return buildWorker(t, "-overlay", mutanttest.Overlay(t, edits))
}

// buildWorker compiles the worker with additional flags of `go build`. It skips the test if the simulator does not
// support this release of Go.
func buildWorker(t *testing.T, flags ...string) (worker string) {
	unsupported, _ := exec.Command("go", "run", root+"scripts/simgo", "check").Output() // the build reports errors
	if len(unsupported) > 0 {
		t.Skipf("%s", unsupported)
	}
	worker = filepath.Join(t.TempDir(), WorkerName)
	build := exec.CommandContext(t.Context(), "go", "run", root+"scripts/simgo", "build", "-o", worker)
	build.Args = append(build.Args, flags...)
	build.Args = append(build.Args, "./worker")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the worker: %v\n%s", err, out)
	}
	return worker
}

// shrunkDefect is the defect whose failure is also shrunk, which takes many runs.
const shrunkDefect = "a restarted node applies entries again"

// TestDetectionScore measures how many of the defects the default search finds, from fresh seeds and within a
// budget of CPU time for each. A miss lowers the score. The test fails only if a seed also fails without its defect,
// or if a failure does not replay or shrink.
func TestDetectionScore(t *testing.T) {
	worker := buildDefects(t)
	budget := sizetest.Duration(t, 200*time.Second)
	first := uint64(sizetest.Seed(t, int(time.Now().Unix())))
	var tried, found, realTried, realFound atomic.Int64
	t.Cleanup(func() {
		fmt.Printf("found %d of %d defects within %s of CPU time each, from seed %d\n",
			found.Load(), tried.Load(), budget, first)
		fmt.Printf("found %d of the %d real bugs among them\n", realFound.Load(), realTried.Load())
	})
	for _, d := range defects {
		t.Run(d.area+"/"+d.name, func(t *testing.T) {
			t.Parallel()
			tried.Add(1)
			if d.isReal() {
				realTried.Add(1)
			}
			mutated := Runner{Worker: worker, Env: []string{"MERIDIAN_MUTANT=" + d.name}}
			var spent time.Duration
			seeds := uint64(0)
			for spent < budget {
				result, err := mutated.Run(t.Context(), Job{Trial: Settings{}.Trial(first + seeds)})
				if err != nil {
					t.Fatal(err)
				}
				seeds++
				spent += result.CPU
				if result.Violated() && spent <= budget {
					checkControl(t, worker, result)
					found.Add(1)
					if d.isReal() {
						realFound.Add(1)
					}
					fmt.Printf("found  %3d seeds %4.0f s  %s: %.200s\n", seeds, spent.Seconds(), d.name, result.problem())
					checkReplays(t, mutated, result)
					if d.name == shrunkDefect {
						checkShrinks(t, mutated, result)
					}
					return
				}
			}
			fmt.Printf("missed %3d seeds %4.0f s  %s\n", seeds, spent.Seconds(), d.name)
		})
	}
}

// checkControl checks that a failed trial passes without the defect.
func checkControl(t *testing.T, worker string, failure *Result) {
	control, err := Runner{Worker: worker}.Run(t.Context(), Job{Trial: failure.Trial})
	if err != nil {
		t.Fatal(err)
	}
	if control.problem() != "" {
		t.Fatalf("seed %d also fails without the defect: %s", failure.Seed, control.problem())
	}
}

// checkShrinks checks that a failure shrinks to a few faults, and still needs the defect.
func checkShrinks(t *testing.T, mutated Runner, failure *Result) {
	small := mutated.Shrink(t.Context(), failure, func(int, Trial) {})
	t.Logf("shrunk to %s:\n%s\n%s", small.Trial, strings.Join(small.Trial.Faults, "\n"), small.problem())
	if n := len(small.Trial.Faults); n < 1 || n > 5 {
		t.Errorf("it needs %d faults, want 1 to 5", n)
	}
	checkReplays(t, mutated, small)
	checkControl(t, mutated.Worker, small)
}

// checkReplays checks that the file of a failed trial gives the same run and the same violation.
func checkReplays(t *testing.T, runner Runner, failure *Result) {
	file, err := json.Marshal(failure.Trial)
	if err != nil {
		t.Fatal(err)
	}
	trial, err := ParseTrial(file)
	if err != nil {
		t.Fatal(err)
	}
	again, err := runner.Run(t.Context(), Job{Trial: trial})
	if err != nil {
		t.Fatal(err)
	}
	if again.Fingerprint != failure.Fingerprint || again.problem() != failure.problem() {
		t.Fatalf("the replay differs: %s\n%s", firstDifference(failure, again), again.problem())
	}
}
