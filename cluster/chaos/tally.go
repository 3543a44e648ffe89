package chaos

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/junit"
	"github.com/meridian-kms/meridian/internal/escape"
)

// The verdicts of a search, as [Report.Result] spells those of a run.
const (
	verdictOK        = "ok"
	verdictUndecided = "undecided"
	verdictViolated  = "VIOLATED"
)

// A Tally is what a search of many seeds reports to CI, on real processes and in a simulation alike.
type Tally struct {
	Verdict      string       `json:"verdict"` // the worst of the seeds'
	Version      string       `json:"version"`
	FaultsByKind map[Kind]int `json:"faultsByKind"`

	began time.Time
	seeds []talliedSeed
}

type talliedSeed struct {
	seed uint64
	junit.Case
}

// NewTally returns the tally of a search that begins now.
func NewTally(version string) Tally {
	return Tally{Verdict: verdictOK, Version: version, FaultsByKind: map[Kind]int{}, began: time.Now().UTC()}
}

// AddSeed counts a seed. r is nil if it has no result, and problem says why it did not pass.
func (t *Tally) AddSeed(seed uint64, r *Report, problem string, took time.Duration) {
	c := junit.Case{Class: "chaos", Name: fmt.Sprint("seed ", seed), Seconds: float64(took.Milliseconds()) / 1000}
	headline, _, _ := strings.Cut(problem, "\n")
	message := &junit.Message{Type: verdictUndecided, Message: escape.Line(headline), Text: escape.Text(problem)}
	switch {
	case r != nil && r.Violated():
		t.Verdict = verdictViolated
		message.Type = verdictViolated
		c.Failure = message
	case r == nil || r.Undecided():
		t.MarkIncomplete()
		c.Error = message
	case r.Stopped != "":
		c.Skipped = &junit.Message{Message: "stopped after " + r.Stopped}
	}

	if r != nil {
		for _, a := range r.Faults {
			if a.ran() {
				t.FaultsByKind[a.Fault.Kind]++
			}
		}
		if problem != "" {
			c.Output = escape.Text(r.String())
		}
	}
	t.seeds = append(t.seeds, talliedSeed{seed, c})
}

// MarkIncomplete keeps the search from passing.
func (t *Tally) MarkIncomplete() {
	if !t.HasViolation() {
		t.Verdict = verdictUndecided
	}
}

// HasViolation reports whether any seed had a violation.
func (t *Tally) HasViolation() bool { return t.Verdict == verdictViolated }

// WriteJUnit writes a JUnit XML report with one test case for each seed. rerun returns the command that repeats one.
func (t *Tally) WriteJUnit(w io.Writer, rerun func(seed uint64) string) error {
	bySeed := func(a, b talliedSeed) int { return cmp.Compare(a.seed, b.seed) }
	var cases []junit.Case
	for _, s := range slices.SortedFunc(slices.Values(t.seeds), bySeed) {
		s.Output += rerun(s.seed)
		cases = append(cases, s.Case)
	}
	return junit.Write(w, "meridian chaos", t.began, cases)
}
