package history

import (
	"regexp"
	"slices"
	"strings"
)

// A ScheduledFault is a fault of a chaos schedule, in the marks at its beginning and its end. Those marks have no
// Kind, which would tell the checkers that the server itself has reported a fault.
type ScheduledFault struct {
	Text       string            `json:"text"` // as in a printed schedule, without the start time
	Kind       string            `json:"kind"`
	Targets    []string          `json:"targets,omitempty"`
	Nodes      []string          `json:"nodes,omitempty"`      // the nodes or Regions that the targets resolved to
	Parameters map[string]string `json:"parameters,omitempty"` // by the name of their flag
	Ended      bool              `json:"ended,omitempty"`
}

// String returns the fault's text, followed by its nodes if they differ from its targets.
func (f ScheduledFault) String() string {
	if len(f.Nodes) == 0 || slices.Equal(f.Nodes, f.Targets) {
		return f.Text
	}
	return f.Text + " (" + strings.Join(f.Nodes, ", ") + ")"
}

// Mark returns the mark that records the fault at the given time.
func (f ScheduledFault) Mark(at int64) Mark {
	text := "begun: " + f.String()
	if f.Ended {
		text = "ended: " + f.Text
	}
	return Mark{Text: text, At: at, Scheduled: &f}
}

var target = regexp.MustCompile(`^[a-z][\w-]*-\d`)

// parseScheduled returns the fault in a mark of an earlier release, which recorded only a sentence such as
// "begun: kill us-east-1/leader for 2s (us-east-1/2)". It omits the parameters, and returns nil for any other mark.
func parseScheduled(m *Mark) *ScheduledFault {
	phase, text, _ := strings.Cut(m.Text, ": ")
	fromServer := m.Kind != "" || m.Ends != 0
	if fromServer || text == "" || (phase != "begun" && phase != "ended") {
		return nil
	}
	text, nodes, hasNodes := strings.Cut(text, " (")
	words := strings.Split(text, " ")
	f := &ScheduledFault{Text: text, Kind: words[0], Ended: phase == "ended"}
	for _, word := range words[1:] {
		if target.MatchString(word) {
			f.Targets = append(f.Targets, word)
		}
	}
	if hasNodes {
		f.Nodes = strings.Split(strings.TrimSuffix(nodes, ")"), ", ")
	}
	return f
}
