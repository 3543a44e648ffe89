package scenario

import (
	"context"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// MaxBytes is the size limit of a scenario file.
const MaxBytes = 64 << 10

// Limits enforced by the parser.
const (
	maxLine    = 4 << 10
	maxSteps   = 500
	maxRegions = 8
	maxRepeat  = 1000
	maxErrors  = 10 // syntax errors reported before parsing stops
)

// Scenario is a parsed scenario.
type Scenario struct {
	Name        string            // file name without the extension
	Title       string            // one-line summary
	Teaches     string            // one sentence on the behavior demonstrated
	AWSDocs     string            // relevant AWS documentation, as "page: summary"
	Regions     []string          // defaults to DefaultRegions()
	Nodes       int               // minimum number of nodes per Region
	SkipReasons map[string]string // by backend name
	Text        string
	steps       []step

	// Narrated reports whether the scenario has a "say" or "guess" line, which makes it a lesson.
	Narrated bool

	logConditions     []logCondition // of all steps
	usesIAMRoles      bool
	needsFastRotation bool
	needsFastDeletion bool
}

// step is a parsed action with its source line.
type step struct {
	line   int
	text   string
	action action
}

// DocURL returns the URL of the AWS documentation page that the scenario cites, or "" if it cites
// none.
func (s *Scenario) DocURL() string {
	const documentation = "https://docs.aws.amazon.com/kms/latest/"
	switch page := s.AWSDocs[:max(0, strings.IndexAny(s.AWSDocs, " :"))]; {
	case strings.HasPrefix(page, "API_"):
		return documentation + "APIReference/" + page + ".html"
	case strings.HasSuffix(page, ".html"):
		return documentation + "developerguide/" + page
	}
	return ""
}

// action is the executable part of a step. Its run method returns a *mismatchError for an unmet
// expectation and any other error for a backend failure.
type action interface {
	needs() []world.Feature
	run(ctx context.Context, r *runner) error
}

// DefaultRegions returns the Regions used by a scenario that has no "regions" line.
func DefaultRegions() []string { return []string{"us-east-1", "eu-west-1", "ap-southeast-2"} }

// Needs returns the backend features that the scenario requires, sorted and without duplicates.
func (s *Scenario) Needs() []world.Feature {
	var all []world.Feature
	for _, st := range s.steps {
		all = append(all, st.action.needs()...)
	}
	if len(s.logConditions) > 0 {
		all = append(all, world.RaftLogs)
	}
	if s.usesIAMRoles {
		all = append(all, world.IAMRoles)
	}
	slices.Sort(all)
	return slices.Compact(all)
}
