package checkreport

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// maxLanes is the number of different faults above which a timeline groups them by kind.
const maxLanes = 16

// beginPrefix is the prefix of a mark that begins a fault.
const beginPrefix = "begun: "

// A Fault is an injected fault or an operator action, and the period in which it was active.
type Fault struct {
	Text       string // such as "kill us-east-1/leader for 2s"
	Begin, End int64
	Kind       fault.Kind // as in the server's history of faults, or in a chaos schedule
	Region     string     // empty if it affects several or all

	source  string // the Text of the scheduled fault that made this entry in the server's history, if any
	subject history.Subject
}

// touches reports whether the fault applies to a Region, or to one of its nodes.
func (f Fault) touches(region string) bool {
	return f.Region == region || layout.RegionOf(f.subject.A) == region || layout.RegionOf(f.subject.B) == region
}

// spec returns the declaration of the fault's kind, which is empty for a kind that only the server's history has.
func (f Fault) spec() *faultspec.Spec { return faultspec.Lookup(string(f.Kind)) }

// faultsOf returns the faults of a recording that ends at end, in order of start time.
//
// The server's history of faults says most exactly what can have made a request fail, so causes comes from there. But a
// fault of a chaos schedule can have several entries in it, whose names and times are not those that chaos prints. So
// these entries know their scheduled fault, and shown has that fault in their place.
func faultsOf(h *history.History, end int64) (shown, causes []Fault) {
	scheduled := scheduledFaults(h.Marks, end)
	for _, s := range scheduled {
		shown = append(shown, s.Fault)
		// Earlier releases did not record the server's history.
		isLogged := h.Header.Detail > 0 && s.spec().Name != "" && !s.spec().Unlogged
		if !isLogged {
			causes = append(causes, s.Fault)
		}
	}

	for _, m := range withoutImplied(h.Spans()) {
		if m.ID == 0 { // a gap in the recording
			continue
		}
		f := Fault{
			Text:   abbreviate(strings.TrimPrefix(m.Text, beginPrefix)),
			Begin:  m.At,
			End:    max(m.At, min(m.Until, end)),
			Kind:   fault.Kind(m.Kind),
			Region: m.Place,

			subject: m.Subject,
		}
		if m.Kind == history.KindBypass { // a fault rule, in an earlier release's recording
			f.Kind = faultlog.Request
		}
		if source := sourceOf(f, scheduled); source != nil {
			f.source = source.Text
		} else {
			shown = append(shown, f)
		}
		causes = append(causes, f)
	}

	byBegin := func(a, b Fault) int { return cmp.Compare(a.Begin, b.Begin) }
	slices.SortStableFunc(shown, byBegin)
	slices.SortStableFunc(causes, byBegin)
	return shown, causes
}

// A scheduledFault is a fault of a chaos schedule.
type scheduledFault struct {
	Fault
	places []string // the nodes or Regions that its targets resolved to
}

// sourceOf returns the scheduled fault that made an entry in the server's history, or nil. Of several that can have,
// it takes the last to begin.
func sourceOf(entry Fault, scheduled []scheduledFault) *scheduledFault {
	for i := len(scheduled) - 1; i >= 0; i-- {
		s := &scheduled[i]
		// A virtual clock stands still between the two, while a recording's times keep increasing.
		const slack = int64(time.Millisecond)
		isDuring := s.Begin-slack <= entry.Begin && entry.Begin <= s.End
		if isDuring && s.canLog(entry) {
			return s
		}
	}
	return nil
}

// canLog reports whether the fault makes entries of that kind, and about those places, in the server's history.
func (s *scheduledFault) canLog(entry Fault) bool {
	spec := s.spec()
	isMissing := func(place string) bool { return place != entry.subject.A && place != entry.subject.B }
	isNamed := func(end string) bool {
		return slices.Contains(s.places, end) || slices.Contains(s.places, layout.RegionOf(end))
	}
	switch {
	case spec.Network != "" && len(s.places) > 2: // of the links between two lists
		return entry.Kind == spec.Network && isNamed(entry.subject.A) && isNamed(entry.subject.B)
	case spec.IsRule:
		return entry.Kind == faultlog.Request && entry.subject.Effect == spec.Name
	case spec.Network != "" || spec.Name == "flap": // of the link between its two places
		return entry.Kind == cmp.Or(spec.Network, fault.Partition) && !slices.ContainsFunc(s.places, isMissing)
	}
	inRegion := func(place string) bool { return entry.touches(layout.RegionOf(place)) }
	concerns := len(s.places) == 0 || slices.ContainsFunc(s.places, inRegion)
	return concerns && slices.Contains(loggedKinds[spec.Name], entry.Kind)
}

// loggedKinds holds the kinds of entry that the other scheduled faults make in the server's history.
var loggedKinds = map[string][]fault.Kind{
	"kill":        {faultlog.Stopped},
	"pause":       {faultlog.Paused},
	"roll":        {faultlog.Stopped},
	"replace":     {faultlog.Membership, faultlog.Stopped},
	"add":         {faultlog.Membership, faultlog.Stopped},
	"remove":      {faultlog.Membership, faultlog.Stopped},
	"isolate":     {fault.Partition},
	"swizzle":     {fault.Partition},
	"divide":      {fault.Partition},
	"reelect":     {fault.Partition},
	"wipe-broker": {fault.Drop},
	"clog":        {fault.Delay},
	"clock":       {faultlog.Clock},
	"lag":         {faultlog.Lag},
}

// Faults returns the faults of the recording, in order of start time.
func (r *Requests) Faults() []Fault { return r.faults }

// withoutImplied removes the marks of nodes that were down exactly while their whole Region was.
func withoutImplied(spans []history.Mark) []history.Mark {
	type outage struct {
		kind, region string
		at           int64
	}
	ends := map[outage]int64{}
	for _, m := range spans {
		if m.Place != "" && m.Subject == (history.Subject{A: m.Place}) {
			ends[outage{m.Kind, m.Place, m.At}] = m.Until
		}
	}
	return slices.DeleteFunc(spans, func(m history.Mark) bool {
		until, ok := ends[outage{m.Kind, m.Place, m.At}]
		return ok && m.Subject.A != m.Place && m.Until <= until
	})
}

// scheduledFaults pairs the marks that `meridian chaos` records around each fault of its schedule. A
// fault without a second mark lasts until end.
func scheduledFaults(marks []history.Mark, end int64) []scheduledFault {
	var faults []scheduledFault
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
			places := s.Nodes
			if len(places) == 0 { // an earlier release omits them if they are the targets
				places = s.Targets
			}
			faults = append(faults, scheduledFault{f, places})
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
