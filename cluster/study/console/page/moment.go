package page

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/relay"
)

// mapStatus is the status from which the page draws its map.
type mapStatus struct {
	view.Status
	Places map[string]string `json:"places"` // display names of Regions, such as "Ireland"
}

// PastFault is a fault that was active from Begin until before End, in Unix milliseconds of Region time.
type PastFault struct {
	faultlog.Fault
	Begin int64 `json:"-"`
	End   int64 `json:"-"`
}

// moment is the state of the cluster at one time.
type moment struct {
	Status *mapStatus `json:"status"` // nil if unknown
	// PendingUnknown means that Status lacks the pending replication of some link.
	PendingUnknown bool        `json:"pendingUnknown,omitempty"`
	Faults         []PastFault `json:"faults,omitempty"`
	Keys           view.Keys   `json:"keys"`
}

// stateAt returns the state at a past time. Keys are replayed from the Regions' event logs, and faults come from
// their history. The rest is not logged, so it is known only for times when a console was open.
func (h *Handler) stateAt(ctx context.Context, c Cluster, atMillis int64) (*moment, error) {
	if atMillis <= 0 {
		return nil, BadRequestError("The time must be a positive number of Unix milliseconds.")
	}
	keys, err := c.Keys(ctx, atMillis)
	if err != nil {
		return nil, err
	}
	m := &moment{Keys: keys}
	polls, err := h.pollsAround(atMillis)
	if err != nil {
		return nil, err
	}

	recorder, hasHistory := c.(FaultRecorder)
	if !hasHistory { // its faults are dated by the polls
		m.setStatus(polls, atMillis, func(*poll) bool { return true })
		return m, nil
	}
	if faults, known := recorder.PastFaults(ctx); known {
		m.setStatusAndFaults(polls, faults, atMillis)
	}
	return m, nil
}

// poll is a status, and the interval in which it was observed.
type poll struct {
	from, until int64
	status      mapStatus
}

// pollsAround returns the last poll before a time, if there is one, and those that followed it soon.
func (h *Handler) pollsAround(atMillis int64) (polls []poll, _ error) {
	for _, s := range h.snapshots.around(atMillis) {
		p := poll{from: s.from, until: s.until}
		if err := json.Unmarshal(s.value, &p.status); err != nil {
			return nil, err
		}
		polls = append(polls, p)
	}
	return polls, nil
}

// setStatusAndFaults takes the faults from their history, and the nodes from a poll that saw the same faults within
// the Regions.
func (m *moment) setStatusAndFaults(polls []poll, history []PastFault, at int64) {
	links := []fault.Rule{}
	for _, f := range history {
		if f.Begin > at || at >= f.End {
			continue
		}
		m.Faults = append(m.Faults, f)
		if f.B != "" {
			links = append(links, f.Rule)
		}
	}

	m.setStatus(polls, at, func(p *poll) bool {
		polled := min(max(at, p.from), p.until)
		changedSince := slices.ContainsFunc(history, func(f PastFault) bool {
			return f.concernsNodes() && f.changedBetween(min(at, polled), max(at, polled))
		})
		return !changedSince && !slices.ContainsFunc(m.Faults, p.missesFault)
	})
	if m.Status != nil {
		m.Status.Faults = links
	}
}

func (f *PastFault) stopsNodes() bool { return f.Kind == faultlog.Stopped || f.Kind == faultlog.Paused }

// concernsNodes reports whether the fault can change the states of a Region's nodes, or its leader.
func (f *PastFault) concernsNodes() bool {
	return f.stopsNodes() || (f.B != "" && layout.RegionOf(f.A) == layout.RegionOf(f.B))
}

// changedBetween reports whether the fault began or ended after from, and no later than to.
func (f *PastFault) changedBetween(from, to int64) bool {
	return (from < f.Begin && f.Begin <= to) || (from < f.End && f.End <= to)
}

// missesFault reports whether the poll saw a node running that f stops. A fault is recorded before it is applied.
func (p *poll) missesFault(f PastFault) bool {
	for _, r := range p.status.Regions {
		for _, n := range r.Nodes {
			if f.stopsNodes() && (f.A == n.Name || f.A == r.Region) && n.State == view.Running {
				return true
			}
		}
	}
	return false
}

// setStatus uses the first valid poll at or after the time, which has seen the effects of an entry at that time, or
// else the one before. It keeps only the pending replication on which the polls on both sides agree.
func (m *moment) setStatus(polls []poll, at int64, valid func(*poll) bool) {
	var before, after *poll
	var candidates []*poll
	for i := range polls {
		p := &polls[i]
		if p.from <= at {
			before = p
		}
		if p.until >= at {
			candidates = append(candidates, p)
		}
	}
	if len(candidates) > 0 {
		after = candidates[0]
	}
	if before != nil {
		candidates = append(candidates, before)
	}
	i := slices.IndexFunc(candidates, valid)
	if i < 0 {
		return
	}

	status := candidates[i].status
	status.PendingLinks = view.Lags{}
	m.Status = &status
	if before == nil || after == nil {
		m.PendingUnknown = true
		return
	}
	for _, l := range before.status.PendingLinks {
		same := func(other relay.Lag) bool {
			return other.From == l.From && other.To == l.To && other.PendingKeys == l.PendingKeys
		}
		if slices.ContainsFunc(after.status.PendingLinks, same) {
			l.OldestMillis += max(0, at-before.until)
			status.PendingLinks = append(status.PendingLinks, l)
		}
	}
	m.PendingUnknown = len(status.PendingLinks) < max(len(before.status.PendingLinks), len(after.status.PendingLinks))
}
