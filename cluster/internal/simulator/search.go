package simulator

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/view"
)

// A Search plays consecutive seeds until one does not pass.
type Search struct {
	Runner   Runner
	Settings Settings
	First    uint64
	Seeds    int
	Recheck  int // every Recheck-th seed runs twice, to check the simulator; 0 means none
	Workers  int
	Progress func(*Result, *Summary) // called for each seed, never concurrently
}

// A Summary is the outcome of a search.
type Summary struct {
	Seeds      int            `json:"seeds"`
	Rechecked  int            `json:"rechecked"`
	Calls      int            `json:"calls"`
	Faults     int            `json:"faults"`
	Simulated  time.Duration  `json:"simulatedNanos"`
	CPU        time.Duration  `json:"cpuNanos"` // without the rechecks
	Situations map[string]int `json:"situations"`
	// Unreached lists the situations that a long search of all faults should have reached, but did not.
	Unreached []string `json:"unreached,omitempty"`
	Failure   *Result  `json:"failure,omitempty"` // the lowest seed that did not pass
}

// longSearch is the number of seeds within which every rare situation must occur.
const longSearch = 1000

// ErrNondeterministic means that two runs of a trial differed.
var ErrNondeterministic = errors.New("the simulator is not deterministic, which is a defect in it")

// Run performs the search. The summary is valid even if there is an error.
func (s Search) Run(ctx context.Context) (*Summary, error) {
	summary := &Summary{Situations: map[string]int{}}
	var (
		mu     sync.Mutex
		begun  int
		failed error
	)
	next := func() (n int, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		begun++
		return begun - 1, begun <= s.Seeds && failed == nil && summary.Failure == nil
	}
	var workers sync.WaitGroup
	for range s.Workers {
		workers.Go(func() {
			for n, ok := next(); ok; n, ok = next() {
				twice := s.Recheck > 0 && n%s.Recheck == 0
				result, err := s.play(ctx, s.Settings.Trial(s.First+uint64(n)), twice)
				mu.Lock()
				if err == nil {
					summary.add(result, twice)
					s.Progress(result, summary)
				} else if failed == nil {
					failed = err
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	if summary.Seeds >= longSearch && reflect.ValueOf(s.Settings).IsZero() {
		reached := func(name string) bool { return summary.Situations[name] > 0 }
		summary.Unreached = slices.DeleteFunc(Situations(), reached)
	}
	return summary, failed
}

func (s *Summary) add(r *Result, rechecked bool) {
	s.Seeds++
	if rechecked {
		s.Rechecked++
	}
	s.Calls += r.Calls
	s.Faults += r.Worked
	s.Simulated += time.Duration(r.End)
	s.CPU += r.CPU
	for name, count := range r.Situations {
		s.Situations[name] += count
	}
	passed := !r.Violated() && !r.Undecided()
	if !passed && (s.Failure == nil || r.Seed < s.Failure.Seed) {
		s.Failure = r
	}
}

// play runs a trial once or twice. The second run collects garbage at other moments.
func (s Search) play(ctx context.Context, t Trial, twice bool) (*Result, error) {
	job := Job{Trial: t, Decisions: twice}
	first, err := s.Runner.Run(ctx, job)
	if err != nil || !twice {
		return first, err
	}
	again := s.Runner
	again.Env = append(slices.Clone(again.Env), "GOGC=150")
	second, err := again.Run(ctx, job)
	if err != nil {
		return nil, err
	}
	if first.Fingerprint != second.Fingerprint {
		return nil, fmt.Errorf("%w: %w: seed %d: %s",
			cluster.ErrUnknown, ErrNondeterministic, t.Seed, differ(first, second))
	}
	return first, nil
}

// differ describes where two runs of a trial first differ.
func differ(a, b *Result) string {
	for _, name := range []string{DecisionsFile, LogFile, RecordingFile} {
		first := strings.Split(string(a.Files[name]), "\n")
		second := strings.Split(string(b.Files[name]), "\n")
		for i := range min(len(first), len(second)) {
			if first[i] != second[i] {
				return fmt.Sprintf("line %d of %s differs:\nbefore: %s\nfirst:  %s\nsecond: %s",
					i+1, name, first[max(i-1, 0)], first[i], second[i])
			}
		}
	}
	return "the runs differ after the decisions that were kept"
}

// String returns a plain-text summary of the search.
func (s *Summary) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s and %s in %s of simulated time, %.1f s of it per CPU-second\n",
		view.Count(s.Seeds, "seed"), view.Count(s.Calls, "call"), view.Count(s.Faults, "fault"),
		s.Simulated.Round(time.Second), s.Simulated.Seconds()/max(s.CPU.Seconds(), 1e-3))
	fmt.Fprintf(&b, "%s ran twice, with the same fingerprint\n", view.Count(s.Rechecked, "seed"))
	for _, name := range Situations() {
		fmt.Fprintf(&b, "%6d  %s\n", s.Situations[name], name)
	}
	for _, name := range s.Unreached {
		fmt.Fprintf(&b, "the search is too weak: it never reached this situation: %s\n", name)
	}
	return b.String()
}
