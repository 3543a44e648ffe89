package console

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// sequence is what the diagram of a request draws.
type sequence struct {
	Steps []sequenceStep  `json:"steps"`
	Ends  []timeline.Mark `json:"ends,omitempty"` // of the faults that outlasted the last step
	More  bool            `json:"more,omitempty"` // there are further steps
}

type sequenceStep struct {
	*indexedEvent
	// Other means that the request did not cause the event, which changed the key's state meanwhile.
	Other bool            `json:"other,omitempty"`
	Marks []timeline.Mark `json:"marks,omitempty"` // the faults that began or ended since the previous step
}

// getSequence returns the effects of the request "id", with the faults and the key's other changes between them.
func (ec *eventCache) getSequence(r inspectRequest) (any, error) {
	history, err := r.console.faults.Read()
	if err != nil {
		return nil, err
	}
	clock := r.cluster.RegionClock(history)
	attempts := queryNodes(r.Context(), r.cluster, fromAllNodes, (*adminapi.Client).Attempts)

	return ec.snapshot(r, func(ei *eventIndex, links *linkStates, _ []string) any {
		steps := stepsOf(ei.events, r.query.Get("id"))
		s := sequence{Steps: steps[:min(len(steps), pageSize)], More: len(steps) > pageSize}
		var regions []string
		for i, step := range s.Steps {
			s.Steps[i].indexedEvent = links.resolveEvent(step.indexedEvent)
			regions = append(regions, step.Region)
			for _, m := range s.Steps[i].Sends {
				m.Failures = countDropped(m, attempts)
				m.Partitioned = metPartition(m, history, clock)
				regions = append(regions, m.To)
			}
		}

		inTitle := func(e faultlog.Entry) bool { return e.Kind == faultlog.Lag }
		faults := timeline.FaultsOf(slices.DeleteFunc(history.SinceReset(), inTitle), clock)
		var marks timeline.FaultMarks
		marks.Add(slices.DeleteFunc(faults, func(f timeline.Fault) bool { return !f.Affects(regions) }))
		for i := range s.Steps {
			s.Steps[i].Marks = marks.Before(&s.Steps[i].Entry)
		}
		s.Ends = marks.Ends()
		return s
	})
}

// stepsOf returns the effects of a request, and the other commands that changed its key's state before the last
// effect. If that leaves the key Creating or Updating somewhere, it goes on until the key is no longer.
func stepsOf(events []*indexedEvent, requestID string) []sequenceStep {
	effects := timeline.NewConsequences(requestID)
	steps := []sequenceStep{}
	key := ""
	end := 0                       // the number of steps to return
	transient := map[string]bool{} // the Regions in which the key is Creating or Updating
	for _, e := range events {
		caused := effects.Add(&e.Entry)
		if caused && key == "" {
			key = e.Key
		}
		c := e.Command
		changesKey := c != nil && c.main == e && c.newState != "" && key != "" && c.Key == key
		if !caused && !changesKey {
			continue
		}

		unfinished := end == len(steps) && len(transient) > 0
		steps = append(steps, sequenceStep{indexedEvent: e, Other: !caused})
		if caused || unfinished {
			end = len(steps)
		}
		switch {
		case !changesKey:
		case c.newState == keystate.Creating, c.newState == keystate.Updating:
			transient[e.Region] = true
		default:
			delete(transient, e.Region)
		}
	}
	return steps[:end]
}
