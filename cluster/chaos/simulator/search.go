package simulator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// A Search plays consecutive seeds.
type Search struct {
	Runner    Runner
	Settings  Settings
	First     uint64
	Seeds     int
	StopAfter time.Duration // if not 0, no seed begins after this much real time
	KeepGoing bool          // otherwise, no seed begins after one has failed
	Recheck   int           // every Recheck-th seed runs twice, to check the simulator; 0 means none
	Workers   int
	Version   string            // of Meridian, for the results
	Progress  func(line string) // called for each seed, never concurrently
}

// A Summary is the outcome of a search.
type Summary struct {
	chaos.Tally
	Seeds      int            `json:"seeds"`
	Next       uint64         `json:"nextSeed"` // the lowest seed that was not played
	Rechecked  int            `json:"rechecked"`
	Calls      int            `json:"calls"`
	Faults     int            `json:"faults"`
	Simulated  time.Duration  `json:"simulatedNanos"`
	CPU        time.Duration  `json:"cpuNanos"`   // without the rechecks
	Situations map[string]int `json:"situations"` // the number of seeds that reached each
	Aimed      map[string]int `json:"aimed"`      // the number of seeds that were meant to
	// Unreached lists the situations that many seeds aimed at, but none reached.
	Unreached []string          `json:"unreached,omitempty"`
	Problems  map[uint64]string `json:"problems,omitempty"` // why seeds did not pass
	Failure   *Result           `json:"failure,omitempty"`  // the lowest seed that a checker did not pass
}

// minAimedSeeds is the number of seeds aimed at a rare situation, of which one must reach it. A search of
// a few hundred seeds has that many for each.
const minAimedSeeds = 10

// ErrNondeterministic means that two runs of a trial differed.
var ErrNondeterministic = errors.New("the simulator is not deterministic, which is a defect in it")

// searchState is what the workers of a search share.
type searchState struct {
	Search
	began time.Time

	mu      sync.Mutex
	begun   int
	played  map[uint64]bool
	summary Summary
	err     error // the first
}

// Run performs the search. The summary is valid even if there is an error.
func (s Search) Run(ctx context.Context) (*Summary, error) {
	state := &searchState{Search: s, began: time.Now(), played: map[uint64]bool{}, summary: newSummary()}
	state.summary.Tally = chaos.NewTally(s.Version)
	var workers sync.WaitGroup
	for range s.Workers {
		workers.Go(func() { state.work(ctx) })
	}
	workers.Wait()
	summary := &state.summary
	summary.Next = s.First
	for state.played[summary.Next] {
		summary.Next++
	}
	for _, name := range Situations() {
		if summary.Aimed[name] >= minAimedSeeds && summary.Situations[name] == 0 {
			summary.Unreached = append(summary.Unreached, name)
		}
	}
	err := cmp.Or(state.err, ctx.Err())
	if err != nil || len(summary.Unreached) > 0 {
		summary.MarkIncomplete()
	}
	return summary, err
}

func (s *searchState) work(ctx context.Context) {
	for {
		n, ok := s.next()
		if !ok {
			return
		}
		trial := s.Settings.Trial(s.First + uint64(n))
		twice := s.Recheck > 0 && n%s.Recheck == 0
		result, err := s.play(ctx, trial, twice)
		if ctx.Err() != nil {
			return
		}
		s.record(trial, result, twice, err)
	}
}

// next returns the index of the next seed to play, if the search continues.
func (s *searchState) next() (n int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	late := s.StopAfter > 0 && time.Since(s.began) >= s.StopAfter
	failed := len(s.summary.Problems) > 0 && !s.KeepGoing
	if s.begun == s.Seeds || late || failed || errors.Is(s.err, operate.ErrUsage) {
		return 0, false
	}
	s.begun++
	return s.begun - 1, true
}

// record adds the outcome of a seed, which is a result or an error, to the summary.
func (s *searchState) record(t Trial, r *Result, rechecked bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.played[t.Seed] = true
	line := fmt.Sprintf("%d/%d seed %d", len(s.played), s.Seeds, t.Seed)
	if err == nil {
		s.summary.add(r, rechecked)
		s.summary.AddSeed(t.Seed, r.Report, r.problem(), r.CPU)
		line += fmt.Sprintf(" %s, fingerprint %s: %s", r.Result(), r.Fingerprint, t)
	} else {
		s.err = cmp.Or(s.err, err)
		s.summary.Problems[t.Seed] = err.Error()
		s.summary.AddSeed(t.Seed, nil, err.Error(), 0)
		line += " has no result"
	}
	if problem, ok := s.summary.Problems[t.Seed]; ok {
		line += "\n  " + firstLine(problem)
	}
	if s.Progress != nil {
		s.Progress(line)
	}
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

func newSummary() Summary {
	return Summary{Situations: map[string]int{}, Aimed: map[string]int{}, Problems: map[uint64]string{}}
}

func (s *Summary) add(r *Result, rechecked bool) {
	s.Seeds++
	if rechecked {
		s.Rechecked++
	}
	s.Calls += r.Calls
	s.Faults += r.InjectedCount
	s.Simulated += time.Duration(r.End)
	s.CPU += r.CPU
	for name, count := range r.Situations {
		s.Situations[name] += min(count, 1)
	}
	if r.Trial.Aim != "" {
		s.Aimed[r.Trial.Aim]++
	}
	if problem := r.problem(); problem != "" {
		s.Problems[r.Seed] = problem
		if s.Failure == nil || r.Seed < s.Failure.Seed {
			s.Failure = r
		}
	}
}

// play runs a trial once or twice. The second run collects garbage at other moments.
func (s Search) play(ctx context.Context, t Trial, twice bool) (*Result, error) {
	job := Job{Trial: t, Decisions: twice, Version: s.Version}
	first, err := s.Runner.Run(ctx, job)
	if err != nil || !twice {
		return first, err
	}
	again := s.Runner
	again.Env = append(slices.Clone(again.Env), "GOGC="+otherGCPercent())
	second, err := again.Run(ctx, job)
	if err != nil {
		return nil, err
	}
	if first.Fingerprint != second.Fingerprint {
		return nil, fmt.Errorf("%w: %w: seed %d: %s",
			operate.ErrUnknown, ErrNondeterministic, t.Seed, firstDifference(first, second))
	}
	return first, nil
}

// otherGCPercent returns a value of GOGC that differs from the first run's.
func otherGCPercent() string {
	if os.Getenv("GOGC") == "150" {
		return "200"
	}
	return "150"
}

// firstDifference describes where two runs of a trial first differ.
func firstDifference(a, b *Result) string {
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
	fmt.Fprintf(&b, "%7s %7s  %s\n", "reached", "aimed", "seeds, by rare situation")
	for _, name := range Situations() {
		fmt.Fprintf(&b, "%7d %7d  %s\n", s.Situations[name], s.Aimed[name], name)
	}
	for _, name := range s.Unreached {
		fmt.Fprintf(&b, "the search is too weak: it never reached this situation: %s\n", name)
	}
	for _, seed := range slices.Sorted(maps.Keys(s.Problems)) {
		fmt.Fprintf(&b, "seed %d: %s\n", seed, s.Problems[seed])
	}
	fmt.Fprintf(&b, "to continue the search, use --seed %d\n", s.Next)
	return b.String()
}
