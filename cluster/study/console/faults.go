package console

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
)

// listFaults returns the control API's list, in which each fault of the lesson that is playing has an owner.
func listFaults(r inspectRequest) (any, error) {
	var list controlapi.Faults
	err := r.control(http.MethodGet, "/faults", nil, &list)
	lesson := r.console.lesson.Load()
	for i, f := range list.Faults {
		if lesson != nil && lesson.Injected(f.Kind, f.A) {
			list.Faults[i].Owner = linkfault.ScenarioOwner
		}
	}
	return list, err
}

// metPartition reports whether a partition blocked m's link at some time between its sending and its receipt.
func metPartition(m *message, h faultlog.History, clock faultlog.RegionClock) bool {
	return slices.ContainsFunc(h.SinceReset(), func(e faultlog.Entry) bool {
		if m.Sent == nil || !partitioned([]fault.Rule{e.Rule}, m.From, m.To) {
			return false
		}
		endedBefore := !e.Active() && clock.Format(e.End) < m.Sent.Time
		beganAfter := m.Received != nil && clock.Format(e.Begin) > m.Received.Time
		return !endedBefore && !beganAfter
	})
}

// lagAt names the lag profile that was active at a wall-clock time, as in "lag profile aws-like", or returns "".
func lagAt(h faultlog.History, at time.Time) string {
	for _, e := range h.Since(at).Entries {
		if e.Kind == faultlog.Lag && !e.Begin.After(at) {
			return "lag profile " + faultlog.ProfileOf(&e.Fault)
		}
	}
	return ""
}

// storedLag returns the fault log's text for the lag profile in dir, or "" if it has no delays.
func storedLag(dir layout.Dir) string {
	settings, err := replication.LoadSettings(dir.ReplicationFile())
	if err != nil {
		return "" // the gateway reports this, and does not start
	}
	for _, f := range faultlog.Replication(settings) {
		if f.Kind == faultlog.Lag {
			return f.Text
		}
	}
	return ""
}

// RecordFaults implements [page.FaultRecorder].
func (lc *liveCluster) RecordFaults(ctx context.Context, history *page.History, s view.Status) view.Status {
	faults, err := lc.cluster.FaultHistory(ctx)
	if err != nil {
		return s // the page dates the faults when it sees them
	}
	entries := lc.withoutStartLag(faults)
	lc.console.recent.addFaults(history, entries, lc.Regions(), lc.RegionClock(faults))
	return withoutFaults(s, entries)
}

// withoutStartLag returns the entries since the last reset. The lag profile that the cluster started with is a
// setting, which the page shows apart from the faults.
func (lc *liveCluster) withoutStartLag(h faultlog.History) []faultlog.Entry {
	return slices.DeleteFunc(h.SinceReset(), func(e faultlog.Entry) bool {
		return e.Kind == faultlog.Lag && e.Text == lc.console.startLag
	})
}

// PastFaults implements [page.FaultRecorder].
func (lc *liveCluster) PastFaults(ctx context.Context) (faults []page.PastFault, known bool) {
	history, err := lc.cluster.FaultHistory(ctx)
	clock := lc.RegionClock(history)
	if err != nil || clock.IsFixed() {
		return nil, false
	}
	entries := lc.withoutStartLag(history)
	for i, e := range entries {
		if e.IsAction() || faultlog.PartOfRegionFault(entries, i) {
			continue
		}
		f := page.PastFault{Fault: e.Fault, Begin: clock.At(e.Begin).UnixMilli(), End: math.MaxInt64}
		if !e.Active() {
			f.End = clock.At(e.End).UnixMilli()
		}
		faults = append(faults, f)
	}
	return faults, true
}

// addFaults copies the fault log's entries to history, the console's list of recent events. A fault gets one
// line when it begins and one when it ends, and an operator action a single line. It is called repeatedly with
// the whole log, so t.faults remembers which lines were added. A fault that names no Region affects all regions.
func (t *historyTail) addFaults(
	history *page.History, entries []faultlog.Entry, regions []string, clock faultlog.RegionClock,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if history != t.history { // the history was replaced since the caller got it
		return
	}
	// added becomes the next t.faults. Both maps have an entry's number (Seq) as a key once the line for its
	// beginning was added, with the value true once it needs no further line.
	added := map[uint64]bool{}
	for i, e := range entries {
		endAdded, beginAdded := t.faults[e.Seq]
		added[e.Seq] = !e.Active()
		if endAdded || faultlog.PartOfRegionFault(entries, i) { // a Region's outage is shown once, not per node
			continue
		}
		if e.Kind == faultlog.ForcePromote { // the event log has its heading
			continue
		}
		affected := e.Regions
		if len(affected) == 0 {
			affected = regions
		}
		add := func(kind page.Kind, at time.Time, sentence string) {
			history.Add(page.HistoryEntry{
				Time:     clock.Format(at),
				Region:   affected[0], // a line belongs to one Region
				Key:      e.Key,
				Kind:     kind,
				OutageID: fmt.Sprint("fault ", e.Seq),
				Ends:     affected, // all Regions that the fault affects
				Sentence: sentence,
				Record:   e.Text,
			})
		}
		beginning, end := e.Sentences() // the texts of the two lines
		if !beginAdded {
			if e.IsAction() {
				const ordinary page.Kind = "" // neither starts nor ends an outage
				add(ordinary, e.Begin, beginning)
			} else {
				add(page.OutageStarted, e.Begin, beginning)
			}
		}
		if !e.Active() && !e.IsAction() {
			add(page.OutageEnded, e.End, end)
		}
	}
	t.faults = added
}

// withoutFaults returns s without the outages that the active entries account for.
func withoutFaults(s view.Status, entries []faultlog.Entry) view.Status {
	down := map[string]bool{}
	for _, e := range entries {
		if e.Active() && (e.Kind == faultlog.Stopped || e.Kind == faultlog.Paused) {
			down[e.A] = true
		}
	}
	all := s.Regions
	s.Faults = nil
	s.Regions = nil
	for _, r := range all {
		if down[r.Region] {
			continue
		}
		nodes := r.Nodes
		r.Nodes = nil
		for _, n := range nodes {
			if !down[n.Name] {
				r.Nodes = append(r.Nodes, n)
			}
		}
		s.Regions = append(s.Regions, r)
	}
	return s
}
