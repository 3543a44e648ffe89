package scenario_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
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
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestSimAnswersLikeRealNodes runs generated scenarios on sim and on real nodes in virtual time. In all but a few,
// each answer of sim must be that of the real nodes, or say that it may not be.
func TestSimAnswersLikeRealNodes(t *testing.T) {
	sizetest.Slow(t)
	first, seeds := sizetest.Seed(t, 1), sizetest.Budget(t, 8)
	var total tally
	var silent []string // one entry for each scenario with a silent difference
	for seed := first; seed < first+seeds; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			s := mustParse(t, generate(seed))
			diff := total.compare(runWithResponses(t, s, simulated(t, s, 1)), runOnSettlingNodes(t, s))
			if diff != "" {
				silent = append(silent, fmt.Sprintf("seed %d:\n%s%s", seed, diff, s.Text))
			}
		})
	}
	t.Logf("%+v; %d of %d scenarios differ silently\n%s", total, len(silent), seeds, strings.Join(silent, "\n"))

	// Real nodes race, so some seeds find a silent difference. Do not add a case for it; see DESIGN.md.
	const maxSilentPercent, maxHintPercent = 2, 8
	if 100*len(silent) > maxSilentPercent*seeds {
		t.Errorf("%d of %d scenarios differ silently, want at most %d%%", len(silent), seeds, maxSilentPercent)
	}

	// A hint on every answer would pass the comparison.
	const enoughAnswers = 3000 // one uncertain write marks many answers, so the share of a few seeds varies
	if total.Agree >= enoughAnswers && 100*total.AgreeWithHint > maxHintPercent*total.Agree {
		t.Errorf("%d of %d correct answers have a hint, want at most %d%%",
			total.AgreeWithHint, total.Agree, maxHintPercent)
	}
}

// A tally counts the answers of sim. One that differs counts under the first reason that it has.
type tally struct {
	Agree, AgreeWithHint int

	DifferWithHint, DifferWhilePending, DifferAfterWarning, DifferSilently int
}

// compare counts the answers of two runs of one scenario, and describes those of sim that differ silently.
func (tally *tally) compare(sim, nodes scenario.Report) (diff string) {
	warned := false // a warning about a fault covers the rest of the run
	for i, step := range sim.Steps {
		warned = warned || step.Warning != ""
		if step.Answer == nil {
			continue
		}
		hinted := strings.Contains(step.Hint, "on sim")
		got, want := gist(step), gist(nodes.Steps[i])
		switch {
		case got == want:
			tally.Agree++
			if hinted {
				tally.AgreeWithHint++
			}
		case hinted:
			tally.DifferWithHint++
		case step.Answer.Pending:
			tally.DifferWhilePending++
		case warned:
			tally.DifferAfterWarning++
		default:
			tally.DifferSilently++
			diff += fmt.Sprintf("line %d: %s\nsim:        %s\nreal nodes: %s\n", step.Line, step.Text, got, want)
		}
	}
	return diff
}

var (
	randomID  = regexp.MustCompile(`[0-9a-f-]{32,}`)
	timestamp = regexp.MustCompile(`(Date|ValidTo)":[0-9.e+]+`)
	blob      = regexp.MustCompile(`Blob":"[^"]*"`)
)

// gist reduces an answer to what every correct run has in common.
func gist(step scenario.Step) string {
	unavailable := []string{world.Unavailable, kmsapi.KMSInternalException, kmsapi.DependencyTimeoutException}
	switch answer := step.Answer; {
	case answer.Holds != nil:
		return fmt.Sprint(*answer.Holds)
	case slices.Contains(unavailable, answer.Code):
		return world.Unavailable
	case answer.Code != "":
		return answer.Code
	}
	var compact bytes.Buffer
	_ = json.Compact(&compact, step.Response.Output) // fails for an operation without output
	output := randomID.ReplaceAllString(compact.String(), "ID")
	output = timestamp.ReplaceAllString(output, `$1":0`)
	return "success " + blob.ReplaceAllString(output, `Blob":""`)
}

// runWithResponses runs a scenario that must pass.
func runWithResponses(t *testing.T, s *scenario.Scenario, b world.Backend) scenario.Report {
	t.Helper()
	var out bytes.Buffer
	report := scenario.Run(t.Context(), s, b, &out, scenario.Options{Responses: true})
	if report.Verdict != scenario.Passed {
		t.Fatalf("%s: %s\n%s", report.Verdict, report.Reason, &out)
	}
	return report
}

// runOnSettlingNodes runs a scenario as --world inprocess does, but in virtual time.
func runOnSettlingNodes(t *testing.T, s *scenario.Scenario) (report scenario.Report) {
	synctest.Test(t, func(t *testing.T) {
		o := bubbletest.Options{Options: operate.Options{Nodes: s.Nodes}}
		c := bubbletest.Serve(t, o, "--regions", strings.Join(s.Regions, ","))
		w := live.Running(c.Cluster.Cluster, true)
		defer func() {
			if err := w.Close(); err != nil {
				t.Error(err)
			}
		}()
		report = runWithResponses(t, s, settlingNodes{w})
	})
	return report
}

// settlingNodes lets a write reach the followers and the other Regions, so that the next step does not race with it.
type settlingNodes struct{ *live.Backend }

func (n settlingNodes) Call(ctx context.Context, c world.Call) (world.Response, error) {
	response, err := n.Backend.Call(ctx, c)
	if op, _ := kmsapi.Lookup(c.Operation); op.Mutating() && response.Code == "" {
		time.Sleep(250 * time.Millisecond)
	}
	return response, err
}
