// Worker plays one trial for package simulator. It must be built with scripts/simgo, and its only
// argument is the directory with the job.
//
// It is a program around a single test, because only a test can create a testing/synctest bubble.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator/seeded"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/tuning"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// maxDecisions limits the decisions that are kept in order to locate a difference between two runs.
const maxDecisions = 4 << 20

// commit is set by the linker to the output of scripts/commit.sh.
var commit = ""

func main() {
	if !seeded.Available() || len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "build this program with `make simulator`, and run it with `meridian chaos --simulate`")
		os.Exit(2)
	}
	if os.Args[1] == simulator.CommitFlag {
		fmt.Println(commit)
		return
	}

	dir := os.Args[1]
	os.Args = os.Args[:1]
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	testing.Main(matchAll, []testing.InternalTest{{Name: "Trial", F: func(t *testing.T) { work(t, dir) }}}, nil, nil)
}

// work reads the job in dir, runs its trial in a synctest bubble with seeded goroutine scheduling, and
// writes the result and the requested reports to dir.
func work(t *testing.T, dir string) {
	var job simulator.Job
	text, err := os.ReadFile(filepath.Join(dir, simulator.JobFile))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &job); err != nil {
		t.Fatal(err)
	}
	if job.Attached {
		go exitWithParent(dir)
	}
	if job.Profile != "" {
		defer startProfile(t, job.Profile)()
	}
	traced := 0 // how many of the scheduler's decisions to keep
	if job.Decisions {
		traced = maxDecisions
	}
	// Interleaving varies the order of goroutines without changing the requests and faults, which depend
	// only on Seed. It goes into the upper half, so that it does not collide with a neighboring Seed.
	schedulerSeed := job.Trial.Seed + (job.Trial.Interleaving << 32)
	seeded.Arm(schedulerSeed, traced) // makes the patched Go runtime schedule deterministically
	var w *simulation
	// synctest panics if goroutines are still blocked when the bubble ends. ignoreLeaks recovers if a node
	// has exited, which leaves such goroutines by design. Any other leak ends the process, so the files are
	// written inside the bubble.
	defer ignoreLeaks(&w)
	synctest.Test(t, func(t *testing.T) {
		nodetest.PrepareBubble(t)
		if percent, err := strconv.Atoi(os.Getenv("GOGC")); err == nil { // PrepareBubble overrides it
			debug.SetGCPercent(percent)
		}
		w = newSimulation(t, dir, job)
		tuning.Overrides = job.Trial.Tuning.Limits
		tuning.MessageDelay = w.messageDelay
		result := w.play()
		sum, decisions := seeded.Fingerprint() // hash and number of the scheduler's decisions
		result.Fingerprint, result.Decisions = fmt.Sprintf("%x", sum), decisions
		w.log.close()

		save := func(wanted bool, name string, write func(io.Writer) error) {
			if !wanted {
				return
			}
			if err := writeFile(filepath.Join(dir, name), write); err != nil {
				t.Error(err)
			}
		}
		played := result.Report != nil // false if the trial was rejected as invalid
		save(job.Decisions, simulator.DecisionsFile, writeDecisions)
		// The account is a timeline of the run, and job.Account its filter.
		save(played && job.Account != nil, simulator.AccountFile, func(out io.Writer) error {
			return w.writeAccount(out, result.Report, *job.Account)
		})
		save(played && job.Report, simulator.ReportFile, func(out io.Writer) error {
			page := report.Output{Writer: out, Args: job.Args, Version: job.Version, Rerun: job.Rerun}
			page.Evidence = []report.Section{job.Trial.ReplaySection()}
			return result.WriteHTML(page)
		})
		save(played && job.Races, simulator.RacesFile, func(out io.Writer) error {
			recording, err := w.readRecording()
			if err != nil {
				return err
			}
			return json.NewEncoder(out).Encode(w.countRaces(recording.Entries, result.Faults))
		})
		save(true, simulator.ResultFile, func(out io.Writer) error { return json.NewEncoder(out).Encode(result) })
	})
}

func startProfile(t *testing.T, path string) (stop func()) {
	file, err := os.Create(path)
	if err == nil {
		err = pprof.StartCPUProfile(file)
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		pprof.StopCPUProfile()
		if err := file.Close(); err != nil {
			t.Error(err)
		}
	}
}

func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	buffered := bufio.NewWriter(f)
	if err := write(buffered); err != nil {
		return errors.Join(err, f.Close())
	}
	return errors.Join(buffered.Flush(), f.Close())
}

func writeDecisions(w io.Writer) error {
	names := map[uint64]string{}
	for _, d := range seeded.Trace() {
		if names[d.Start] == "" {
			names[d.Start] = path.Base(runtime.FuncForPC(uintptr(d.Start)).Name())
		}
		_, err := fmt.Fprintf(w, "%s goroutine %d (%s) of %d runnable, after %d random numbers\n",
			time.Unix(0, d.Now).UTC().Format("15:04:05.000000"), d.Goroutine, names[d.Start], d.Runnable, d.Draws)
		if err != nil {
			return err
		}
	}
	return nil
}
