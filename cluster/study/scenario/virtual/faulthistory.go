package virtual

import (
	"context"
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// faultHistory records when faults began and ended, for the timeline of a run with Options.BufferEvents.
type faultHistory struct {
	faults  []timeline.Fault
	active  map[string]activeEntry // by the fault's text
	lastSeq map[string]uint64      // of each Region's log
}

type activeEntry struct {
	index   int // in faultHistory.faults
	endText string
}

// FaultTimeline returns the faults so far. It returns none without Options.BufferEvents.
func (be *Backend) FaultTimeline(context.Context) ([]timeline.Fault, error) {
	return be.history.faults, nil
}

// recordFaults updates the history after a change of the faults, nodes or replication settings.
func (be *Backend) recordFaults() {
	if !be.options.BufferEvents {
		return
	}
	h := &be.history
	mark := func(text string) timeline.Mark {
		return timeline.Mark{Time: adminapi.Time(be.RegionTime()), Text: text, After: maps.Clone(h.lastSeq)}
	}

	active := map[string]activeEntry{}
	for _, f := range be.activeFaults() {
		entry, known := h.active[f.Text]
		if !known {
			beginning, end := f.Sentences()
			entry = activeEntry{len(h.faults), end}
			begun := timeline.Fault{ID: uint64(entry.index), Regions: f.Regions, Begin: mark(beginning)}
			h.faults = append(h.faults, begun)
		}
		active[f.Text] = entry
		delete(h.active, f.Text)
	}
	for _, ended := range h.active {
		h.faults[ended.index].End = mark(ended.endText)
	}
	h.active = active
}

// activeFaults describes the current faults as a real cluster's history does.
func (be *Backend) activeFaults() []faultlog.Fault {
	list := faultlog.Replication(be.settings.Current())
	for _, f := range be.faults {
		list = append(list, faultlog.Network(f.rule()))
	}
	for _, r := range be.regions {
		list = append(list, r.nodeFaults(faultlog.Stopped, view.Stopped, func(n *node) bool { return n.down })...)
		list = append(list, r.nodeFaults(faultlog.Paused, view.Paused, func(n *node) bool { return n.paused })...)
	}
	return list
}

// nodeFaults describes the Region's nodes that are in a state, or the Region itself if all of them are.
func (s *simRegion) nodeFaults(kind fault.Kind, state string, is func(*node) bool) (list []faultlog.Fault) {
	nodes := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !is(n) })
	if len(nodes) > 0 && len(nodes) == len(s.nodes) {
		return []faultlog.Fault{faultlog.Node(kind, s.name, state)}
	}
	for _, n := range nodes {
		list = append(list, faultlog.Node(kind, n.name, state))
	}
	return list
}
