package scenario_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// A slowReader lets the backend run for readingTime on each page, which exceeds every timeout of Raft and of
// replication. It then skips breakTime of Region time, on which lag and the memory of retries depend.
const (
	readingTime = 40 * time.Second
	breakTime   = 2 * time.Hour
)

// slowReader is a [scenario.Audience] that pauses on every page and before every task.
type slowReader struct {
	t       *testing.T
	backend world.Backend
	pages   []scenario.Part
	skip    time.Duration // of Region time, after each pause
}

func (r *slowReader) pause() {
	for end := r.backend.Now() + readingTime; r.backend.Now() < end; {
		if err := r.backend.RunInterval(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
	if r.skip == 0 {
		return
	}
	if err := r.backend.Advance(r.t.Context(), r.skip); err != nil {
		r.t.Fatal(err)
	}
}

func (r *slowReader) MayStart(line int) bool {
	if slices.ContainsFunc(r.pages[1:], func(p scenario.Part) bool { return p.Line == line }) {
		r.pause()
	}
	return true
}

func (r *slowReader) ShouldDoTask() bool {
	r.pause()
	return true
}

func (*slowReader) KeyCreated(_, _ string)  {}
func (*slowReader) StepEnded(scenario.Step) {}

// awsLike is a backend that reports the lag profile of the README's cluster.
type awsLike struct{ world.Backend }

func (awsLike) LagProfile() (lagprofile.Profile, error) { return lagprofile.Preset("aws-like") }

// readSlowly plays a lesson, under the lag profile of the README's cluster if it is offered there.
func readSlowly(t *testing.T, s *scenario.Scenario, b world.Backend, skip time.Duration) {
	if scenario.SkipReason(s, awsLike{b}) == "" {
		runOn(t, b, "lag aws-like")
	}
	report := scenario.RunInteractive(t.Context(), s, b, &slowReader{t: t, backend: b, pages: s.Parts(), skip: skip})
	if report.Verdict != scenario.Passed {
		t.Errorf("verdict = %s (%s), want passed", report.Verdict, report.Reason)
	}
	for _, step := range report.Steps {
		if !step.OK {
			t.Errorf("%s: got %s, want %s", step.Text, step.Got, step.Want)
		}
	}
}

// runOn runs steps that need only us-east-1, and that must pass.
func runOn(t *testing.T, b world.Backend, steps string) {
	t.Helper()
	s, err := scenario.Parse("test", "title test\nregions us-east-1\n"+steps)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	checkPassed(t, scenario.Run(t.Context(), s, b, &out, scenario.Options{}), &out)
}

// TestSlowReader plays each lesson in the simulation or, if it cannot run there, on real nodes in virtual time.
// If it fails, put the steps that must follow each other quickly on one page, with `say` lines.
func TestSlowReader(t *testing.T) {
	sizetest.Slow(t)
	for _, s := range library(t) {
		t.Run(s.Name, func(t *testing.T) {
			if strings.Contains(s.Text, "\nmeanwhile ") { // it keeps decrypting during the pauses
				sizetest.Slow(t)
			}
			w := simulated(t, s, 1)
			if scenario.SkipReason(s, w) == "" {
				readSlowly(t, s, w, breakTime)
				return
			}
			sizetest.Slow(t)
			readSlowlyOnRealNodes(t, s)
		})
	}
}

func TestSlowReaderOnRealNodes(t *testing.T) {
	sizetest.OnRequest(t, "soak PART=scenarios")
	for _, s := range library(t) {
		t.Run(s.Name, func(t *testing.T) { readSlowlyOnRealNodes(t, s) })
	}
}

func readSlowlyOnRealNodes(t *testing.T, s *scenario.Scenario) {
	var skipReason string
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: s.Regions, Nodes: max(s.Nodes, 1)}})
		w := live.Running(c.Cluster.Cluster, true)
		skipReason = scenario.SkipReason(s, w)
		if skipReason == "" {
			readSlowly(t, s, w, 0) // a clock advance would add entries to the logs that a lesson checks
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	if skipReason != "" {
		t.Skip(skipReason)
	}
}

// TestKeyStoreScenariosCleanUp also checks that a key store that an abandoned run left behind blocks no later run.
func TestKeyStoreScenariosCleanUp(t *testing.T) {
	for _, s := range library(t) {
		if !slices.Contains(s.Needs(), world.Proxies) {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			beforeTask, _, _ := strings.Cut(s.Text, "\nyou ")
			abandoned, err := scenario.Parse(s.Name, beforeTask)
			if err != nil {
				t.Fatal(err)
			}
			text := s.Text
			if strings.Contains(text, "ScheduleKeyDeletion") { // the store must be deletable after the waiting period
				text += "clock advance 8d\nin us-east-1 DeleteCustomKeyStore CustomKeyStoreId=$store\n"
			}
			complete, err := scenario.Parse(s.Name, text)
			if err != nil {
				t.Fatal(err)
			}
			w := simulated(t, s, 1)
			var out bytes.Buffer
			checkPassed(t, scenario.Run(t.Context(), abandoned, w, &out, scenario.Options{}), &out)
			checkPassed(t, scenario.Run(t.Context(), complete, w, &out, scenario.Options{}), &out)
			runOn(t, w, "in us-east-1 DescribeCustomKeyStores\nexpect CustomKeyStores.# = 1")
		})
	}
}
