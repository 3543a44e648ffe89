package clients

import "slices"

// returns says when a key may arrive in its Region disabled. A recovered Region disables a key that it may have had
// before (rule R13), which is any key whose primary added the Region without knowing of the recovery.
type returns struct {
	from        int64      // the first recovery of the Region that can affect the key
	unconverged []interval // from each restore or takeover in any Region until the Regions have converged
	additions   []*request // the successful requests that added the Region to the key
}

func (a *analysis) findReturns(m *member) {
	creation, replications := m.family.creation, m.replications()
	m.returns.from = never
	for _, mark := range a.restores {
		inRegion := mark.Place == "" || mark.Place == m.region
		createdLater := creation != nil && creation.Start > mark.Until
		if inRegion && (!createdLater || len(replications) > 0) {
			m.returns.from = min(m.returns.from, mark.At)
		}
	}
	if m.returns.from == never {
		return
	}

	// A primary that is restored or replaced may not know of an earlier recovery of another Region.
	for _, mark := range slices.Concat(a.restores, a.takeovers) {
		m.returns.unconverged = append(m.returns.unconverged, a.untilQuiet(mark))
	}
	m.returns.additions = slices.DeleteFunc(replications, func(r *request) bool { return !r.ok() })
	if creation != nil { // no Region was added earlier
		m.returns.additions = append(m.returns.additions, creation)
	}
}

// possibleIn reports whether a response in window v may show a key that has arrived disabled.
func (r *returns) possibleIn(v interval) bool {
	sinceAddition := interval{always, v.end}
	for _, addition := range r.additions {
		if addition.End < v.start {
			sinceAddition.start = max(sinceAddition.start, addition.Start)
		}
	}
	return v.end >= r.from && slices.ContainsFunc(r.unconverged, sinceAddition.overlaps)
}
