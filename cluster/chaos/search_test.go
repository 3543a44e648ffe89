package chaos_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator/seeded"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// This file runs the searches of this package. When scripts/simgo has built the tests, a seed also fixes the
// order of goroutines, so a failure replays exactly. Each run then needs a child process of its own.
//
//	MERIDIAN_TEST_SEED      the first seed
//	MERIDIAN_TEST_SIZE      how long the product search continues
//	MERIDIAN_SEARCH_REPLAY  a file that a failed search saved, to run instead of seeds

// childVariable gives a child process the directory for its attempt and its outcome.
const childVariable = "MERIDIAN_SEARCH_CHILD"

// An attempt is everything that decides one run of a search, apart from the build.
type attempt struct {
	Test  string `json:"test"`
	Seed  uint64 `json:"seed"`
	Steps []int  `json:"steps"` // the numbers of the plan's steps to take; nil means all
}

// An outcome is the result of an attempt.
type outcome struct {
	Violated    property // empty if the attempt passed
	Text        string
	Log         []string
	Counts      map[string]int
	Fingerprint uint64 // of the scheduling decisions; 0 on the ordinary runtime
}

// A search plays consecutive seeds as subtests, on GOMAXPROCS goroutines, until one fails.
type search struct {
	// more reports whether to play another seed.
	more func(played int, all *counters) bool
	// play performs an attempt. Its bubbles must come from inBubble.
	play func(t *testing.T, a attempt, stats *counters) *violation
	// shrink, if not nil, reduces a failed attempt.
	shrink func(t *testing.T, a attempt, failure outcome) (attempt, outcome)
}

// run performs the search, and returns what it counted.
func (s *search) run(t *testing.T) *counters {
	if dir := os.Getenv(childVariable); dir != "" {
		writeJSON(t, filepath.Join(dir, "outcome.json"), s.playHere(t, readAttempt(t, filepath.Join(dir, "job.json"))))
		t.SkipNow() // the rest of the test is for the parent
	}
	if path := os.Getenv("MERIDIAN_SEARCH_REPLAY"); path != "" {
		if a := readAttempt(t, path); a.Test == t.Name() {
			report(t, a, s.try(t, a))
		}
		t.SkipNow()
	}
	const small = 46 // the seeds from here generate small clusters and short loads
	first := sizetest.Seed(t, small)
	all := new(counters)
	var begun atomic.Int64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for {
				n := int(begun.Add(1)) - 1
				if !s.more(n, all) || t.Failed() {
					return
				}
				a := attempt{Test: t.Name(), Seed: uint64(first + n)}
				t.Run(strconv.Itoa(first+n), func(t *testing.T) { s.runSeed(t, a, all) })
			}
		})
	}
	workers.Wait()
	t.Log(all)
	return all
}

func (s *search) runSeed(t *testing.T, a attempt, all *counters) {
	const recheckEvery = 10
	result := s.try(t, a)
	all.count("seeds")
	for name, n := range result.Counts {
		all.add(name, n)
	}
	failed := result.Violated != ""
	if seeded.Available() && (failed || a.Seed%recheckEvery == 0) {
		all.count("seeds run twice")
		if again := s.try(t, a); again.Fingerprint != result.Fingerprint || again.Violated != result.Violated {
			t.Errorf("%v: seed %d", simulator.ErrNondeterministic, a.Seed)
		}
	}
	if !failed {
		return
	}
	if s.shrink != nil {
		t.Logf("shrinking this failure: %s", result.Text)
		a, result = s.shrink(t, a, result)
	}
	report(t, a, result)
	if os.Getenv("MERIDIAN_MUTANT") != "" { // no other build would replay it
		return
	}
	path := fmt.Sprintf("bin/%s-%d.json", a.Test, a.Seed)
	kmstest.OK(t, os.MkdirAll("../../bin", 0o755))
	writeJSON(t, "../../"+path, a)
	t.Logf("replay it with `MERIDIAN_SEARCH_REPLAY=$PWD/%s MERIDIAN_TEST_SIZE=long "+
		"go run ./scripts/simgo test -v -run '^%s$' ./cluster/chaos`", path, a.Test)
}

// report fails the test if the attempt did.
func report(t *testing.T, a attempt, result outcome) {
	t.Logf("seed %d has the fingerprint %016x", a.Seed, result.Fingerprint)
	if result.Violated != "" {
		t.Logf("the run ended with:\n%s", strings.Join(result.Log, "\n"))
		t.Errorf("seed %d VIOLATED %q: %s", a.Seed, result.Violated, result.Text)
	}
}

// try performs an attempt: in a child process on the patched runtime, and otherwise in this one.
func (s *search) try(t *testing.T, a attempt) outcome {
	if !seeded.Available() {
		return s.playHere(t, a)
	}
	dir, err := simulator.NewWorkDir()
	kmstest.OK(t, err)
	defer os.RemoveAll(dir)
	writeJSON(t, filepath.Join(dir, "job.json"), a)
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+a.Test+"$")
	// Two runs of a seed generate the same temporary names, so they must not share a directory for them.
	child.Env = append(os.Environ(), childVariable+"="+dir, "TMPDIR="+dir, "GOTMPDIR="+dir, "GOMAXPROCS=1")
	output, failure := child.CombinedOutput()
	var result outcome
	text, err := os.ReadFile(filepath.Join(dir, "outcome.json"))
	if err == nil {
		err = json.Unmarshal(text, &result)
	}
	if err = errors.Join(failure, err); err != nil && result.Violated == "" {
		result.Violated = alive
		result.Text = fmt.Sprintf("%v\n%s", err, output)
	}
	return result
}

func (s *search) playHere(t *testing.T, a attempt) (result outcome) {
	const logLines = 40
	stats := new(counters)
	if found := s.play(t, a, stats); found != nil {
		result.Violated = found.property
		result.Text = found.text
		result.Log = found.log[max(len(found.log)-logLines, 0):]
	}
	result.Counts = stats.n
	if seeded.Available() {
		result.Fingerprint, _ = seeded.Fingerprint()
	}
	return result
}

// inBubble calls f in virtual time. In a child process, the seed decides the order of its goroutines.
func inBubble(t *testing.T, seed uint64, f func(*testing.T)) {
	if os.Getenv(childVariable) != "" {
		earlier, _ := seeded.Fingerprint() // so that the last fingerprint covers all bubbles
		seeded.Arm(seed+earlier, 0)
	}
	synctest.Test(t, f)
}

func readAttempt(t *testing.T, path string) (a attempt) {
	text, err := os.ReadFile(path)
	kmstest.OK(t, err)
	if err := json.Unmarshal(text, &a); err != nil || a.Test == "" {
		t.Fatalf("%s is not a file that a search of this package saved (%v)", path, err)
	}
	return a
}

func writeJSON(t *testing.T, path string, v any) {
	text, err := json.Marshal(v)
	kmstest.OK(t, err)
	kmstest.OK(t, os.WriteFile(path, append(text, '\n'), 0o644))
}

// counters counts what a search did.
type counters struct {
	mu sync.Mutex
	n  map[string]int
}

func (c *counters) count(name string) { c.add(name, 1) }

func (c *counters) add(name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == nil {
		c.n = map[string]int{}
	}
	c.n[name] += n
}

func (c *counters) get(name string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n[name]
}

func (c *counters) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(c.n)) {
		parts = append(parts, fmt.Sprintf("%s: %d", name, c.n[name]))
	}
	return strings.Join(parts, ", ")
}
