package checkreport

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/base/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/base/report"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/layout"
)

// maxLanes is the number of different faults above which a timeline groups them by kind.
const maxLanes = 16

// begun is the prefix of a mark that begins a fault.
const begun = "begun: "

// A Fault is an injected fault or an operator action, and the period in which it was active.
type Fault struct {
	Text       string // such as "kill us-east-1/leader for 2s"
	Begin, End int64
	Kind       fault.Kind // as in the server's history of faults, or in a chaos schedule
	Region     string     // empty if it affects several or all
}

// spec returns the declaration of the fault's kind, which is empty for a kind that only the server's history has.
func (f Fault) spec() *faultspec.Spec { return faultspec.Lookup(string(f.Kind)) }

// faultsOf returns the faults of a recording that ends at end, in order of start time.
func faultsOf(h *history.History, end int64) []Fault {
	faults := scheduledFaults(h.Marks, end)
	if h.Header.Detail > 0 { // earlier releases did not record the server's history
		faults = slices.DeleteFunc(faults, func(f Fault) bool { return f.spec().Name != "" && !f.spec().Unlogged })
	}
	for _, m := range withoutImplied(h.Spans()) {
		if m.ID == 0 { // a gap in the recording
			continue
		}
		f := Fault{
			Text:   abbreviate(strings.TrimPrefix(m.Text, begun)),
			Begin:  m.At,
			End:    max(m.At, min(m.Until, end)),
			Kind:   fault.Kind(m.Kind),
			Region: m.Place,
		}
		if m.Kind == history.KindBypass { // a rule whose responses a client cannot tell from real ones
			f.Kind = faultlog.Request
		}
		faults = append(faults, f)
	}
	slices.SortStableFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Begin, b.Begin) })
	return faults
}

// Faults returns the faults of the recording, in order of start time.
func (r *Requests) Faults() []Fault { return r.faults }

// withoutImplied removes the marks of nodes that were down exactly while their whole Region was.
func withoutImplied(spans []history.Mark) []history.Mark {
	type outage struct {
		kind, region string
		at           int64
	}
	names := func(m history.Mark, suffix string) bool { return strings.HasPrefix(m.Text, begun+m.Place+suffix) }
	ends := map[outage]int64{}
	for _, m := range spans {
		if names(m, " is ") {
			ends[outage{m.Kind, m.Place, m.At}] = m.Until
		}
	}
	return slices.DeleteFunc(spans, func(m history.Mark) bool {
		until, ok := ends[outage{m.Kind, m.Place, m.At}]
		return ok && names(m, "/") && m.Until <= until
	})
}

// scheduledFaults pairs the marks that `meridian chaos` records around each fault of its schedule. A
// fault without a second mark lasts until end.
func scheduledFaults(marks []history.Mark, end int64) []Fault {
	var faults []Fault
	active := map[string][]int{} // indexes into faults, by the text of the fault
	for _, m := range marks {
		switch s := m.Scheduled; {
		case s == nil:
		case !s.Ended:
			f := Fault{Text: s.String(), Begin: m.At, End: end, Kind: fault.Kind(s.Kind)}
			if len(s.Targets) > 0 {
				f.Region = layout.RegionOf(s.Targets[0])
			}
			active[s.Text] = append(active[s.Text], len(faults))
			faults = append(faults, f)
		case len(active[s.Text]) > 0:
			faults[active[s.Text][0]].End = m.At
			active[s.Text] = active[s.Text][1:]
		}
	}
	return faults
}

var manyOperations = regexp.MustCompile(`\w+(,\w+){3,}`)

// abbreviate replaces a fault rule's long list of operations with their number.
func abbreviate(text string) string {
	return manyOperations.ReplaceAllStringFunc(text, func(list string) string {
		return fmt.Sprintf("%d operations", strings.Count(list, ",")+1)
	})
}

// FaultLanes returns a named lane for each fault, or for each kind if there are many. A fault that
// recurs keeps its lane.
func (w Window) FaultLanes(faults []Fault) []report.Lane {
	if lanes := w.lanesBy(faults, faultText); len(lanes) <= maxLanes {
		return lanes
	}
	return w.lanesBy(faults, kindText)
}

func faultText(f Fault) string { return f.Text }

func kindText(f Fault) string {
	switch kind := f.Kind; kind {
	case faultlog.Request:
		return "fault rule"
	case faultlog.Stopped, faultlog.Paused:
		return string(kind) + " node"
	default:
		return string(kind)
	}
}

func (w Window) lanesBy(faults []Fault, nameOf func(Fault) string) []report.Lane {
	var lanes []report.Lane
	index := map[string]int{}
	for _, f := range faults {
		name := nameOf(f)
		if _, ok := index[name]; !ok {
			index[name] = len(lanes)
			lanes = append(lanes, report.Lane{Name: name, Shade: true})
		}
		bar := report.Interval{From: w.Seconds(f.Begin), To: w.Seconds(f.End)}
		bar.Tooltip = fmt.Sprintf("%s: %.2f s to %.2f s", f.Text, bar.From, bar.To)
		lane := &lanes[index[name]]
		lane.Intervals = append(lane.Intervals, bar)
	}
	return lanes
}
