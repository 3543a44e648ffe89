package chaos

import (
	"cmp"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/liveness"
)

// A period is a range of times in the recording.
type period struct{ begin, end int64 }

// withoutQuorum returns the periods in which the faults that were active together left the Region no healthy majority.
func withoutQuorum(region string, faults []Applied) (periods []period) {
	faults = slices.DeleteFunc(slices.Clone(faults), func(a Applied) bool { return !a.Fault.disturbs(region) })
	slices.SortStableFunc(faults, func(a, b Applied) int { return cmp.Compare(a.Begin, b.Begin) })
	var changes []int64
	for _, a := range faults {
		changes = append(changes, a.Begin, a.End)
	}
	slices.Sort(changes)
	changes = slices.Compact(changes)

	var active []Applied
	for i := 1; i < len(changes); i++ {
		p := period{changes[i-1], changes[i]}
		for len(faults) > 0 && faults[0].Begin <= p.begin {
			active = append(active, faults[0])
			faults = faults[1:]
		}
		active = slices.DeleteFunc(active, func(a Applied) bool { return a.End <= p.begin })
		onlySlow := len(active) == 1 && active[0].Fault.spec().Degrades // a Region must serve reads on slow machines
		if len(active) > 0 && !onlySlow && !leaveQuorum(region, active) {
			periods = append(periods, p)
		}
	}
	return periods
}

// disturbs reports whether the fault can keep a node of the Region from being part of a quorum.
func (f Fault) disturbs(region string) bool {
	const harmlessDelay = 50 * time.Millisecond // far below Raft's timeouts
	if f.spec().Degrades {
		return f.Kind != skew && f.By > harmlessDelay && regionOf(f.Places[0]) == region
	}
	return slices.Contains(f.regions(), region)
}

// leaveQuorum reports whether a majority of the Region's voters are unaffected by the faults, and reach each other.
func leaveQuorum(region string, active []Applied) bool {
	voters := active[0].voters[region]
	needed := len(voters)/2 + 1
	healthy := slices.Clone(voters)
	var links []link
	for _, a := range active {
		switch {
		case a.Fault.Kind == Roll: // any one node may be down
			needed++
		case a.Fault.Kind == Add: // the new voter may be behind
			needed = max(needed, (len(voters)+1)/2+1)
		case len(a.links) > 0:
			links = append(links, a.links...)
		default:
			healthy = slices.DeleteFunc(healthy, func(node string) bool { return slices.Contains(a.Nodes, node) })
		}
	}

	areApart := func(a, b string) bool {
		return slices.ContainsFunc(links, func(l link) bool {
			covers := func(end int, node string) bool { return l[end] == node || l[end] == region }
			return (covers(0, a) && covers(1, b)) || (covers(0, b) && covers(1, a))
		})
	}
	return liveness.HasClique(healthy, needed, areApart)
}
