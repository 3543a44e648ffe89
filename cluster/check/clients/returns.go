package clients

import "slices"

// regionReturns says when a key may arrive in its Region disabled. A recovered Region disables a key that it has had
// before (rule R13).
type regionReturns struct {
	from      int64      // the first recovery of the Region that can affect the key
	losses    []interval // each restore or takeover, in any Region
	additions []*request // the successful requests that added the Region to the key
}

func (a *analysis) findReturns(m *member) {
	creation, replications := m.family.creation, m.replications()
	m.recoveries.from = never
	for _, mark := range a.restores {
		inRegion := mark.Place == "" || mark.Place == m.region
		createdLater := creation != nil && creation.Start > mark.Until
		if inRegion && (!createdLater || len(replications) > 0) {
			m.recoveries.from = min(m.recoveries.from, mark.At)
		}
	}
	if m.recoveries.from == never {
		return
	}

	// A primary that is restored or replaced can forget an addition, and send the earlier replica again.
	for _, mark := range slices.Concat(a.restores, a.takeovers) {
		m.recoveries.losses = append(m.recoveries.losses, intervalOf(mark))
	}
	m.recoveries.additions = slices.DeleteFunc(replications, func(r *request) bool { return !r.ok() })
	if creation != nil { // no Region was added earlier
		m.recoveries.additions = append(m.recoveries.additions, creation)
	}
}

// possibleIn reports whether a response in window iv may show a key that has arrived disabled.
func (r *regionReturns) possibleIn(iv interval) bool {
	sinceAddition := interval{always, iv.end}
	for _, addition := range r.additions {
		if addition.End < iv.start {
			sinceAddition.start = max(sinceAddition.start, addition.Start)
		}
	}
	return iv.end >= r.from && slices.ContainsFunc(r.losses, sinceAddition.overlaps)
}
