// Package linkfault determines what the injected network faults mean for the readiness of nodes and Regions.
package linkfault

import (
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// Faults is a list of active network faults.
type Faults []fault.Rule

// Inside returns the active faults between nodes of the same Region, for each of the Regions.
func Inside(dir layout.Dir, regions ...string) Faults {
	table, _ := fault.Load(dir.FaultsFile()) // the nodes report an unreadable table
	return Faults(table.Live(time.Now())).Inside(regions...)
}

// Inside keeps the faults between nodes of the same Region, for each of the Regions.
func (f Faults) Inside(regions ...string) Faults {
	return f.filter(func(r fault.Rule) bool {
		region := layout.RegionOf(r.A)
		return region == layout.RegionOf(r.B) && slices.Contains(regions, region)
	})
}

// ScenarioOwner is the owner of the faults that a scenario injects.
const ScenarioOwner = "scenario"

// NotAwaited keeps the faults whose end a wait with the given deadline does not wait for: the user's, and those of a
// scenario that outlast the deadline. A chaos run is about to heal its own faults.
func (f Faults) NotAwaited(deadline time.Time) Faults {
	return f.filter(func(r fault.Rule) bool {
		outlasts := r.Until.IsZero() || r.Until.After(deadline)
		return r.Owner == "" || (r.Owner == ScenarioOwner && outlasts)
	})
}

// Permanent omits the faults that expire.
func (f Faults) Permanent() Faults {
	return f.filter(func(r fault.Rule) bool { return r.Until.IsZero() })
}

// Between keeps the faults between two Regions or their nodes, in either direction.
func (f Faults) Between(a, b string) Faults {
	return f.filter(func(r fault.Rule) bool {
		from, to := layout.RegionOf(r.A), layout.RegionOf(r.B)
		return (from == a && to == b) || (from == b && to == a)
	})
}

// WithoutPartitions keeps the faults that slow links down. A partition does not slow the links that it spares.
func (f Faults) WithoutPartitions() Faults {
	return f.filter(func(r fault.Rule) bool { return r.Kind != fault.Partition })
}

func (f Faults) filter(keep func(fault.Rule) bool) Faults {
	return slices.DeleteFunc(slices.Clone(f), func(r fault.Rule) bool { return !keep(r) })
}

// blocks reports whether every RPC from one node to another fails.
func (f Faults) blocks(from, to string) bool {
	if from == to {
		return false
	}
	return slices.ContainsFunc(f, func(r fault.Rule) bool {
		resetsAll := (r.Kind == fault.Drop || r.Kind == fault.Duplicate) && r.P == 1
		forward := layout.Covers(r.A, from) && layout.Covers(r.B, to)
		backward := !r.OneWay && layout.Covers(r.A, to) && layout.Covers(r.B, from)
		return (r.Kind == fault.Partition || resetsAll) && (forward || backward)
	})
}

// Separate reports whether at least one of two nodes cannot reach the other. To be ready, a follower needs both
// directions: the leader dials it for Raft, and it dials the leader for its reads.
func (f Faults) Separate(a, b string) bool { return f.blocks(a, b) || f.blocks(b, a) }

// Electable returns those of the running voters that can get the votes of a majority of all voters.
func (f Faults) Electable(running []string, voters int) (candidates []string) {
	for _, candidate := range running {
		votes := 0
		for _, voter := range running {
			if !f.blocks(candidate, voter) {
				votes++
			}
		}
		if votes > voters/2 {
			candidates = append(candidates, candidate)
		}
	}
	return candidates
}

// String lists the faults in one line.
func (f Faults) String() string {
	var texts []string
	for _, r := range f {
		texts = append(texts, r.String())
	}
	return strings.Join(texts, ", ")
}

// Hint returns a suffix for the message of a wait that the faults may prolong, or "" if there are none.
func (f Faults) Hint() string {
	if len(f) == 0 {
		return ""
	}
	return " (still injected: " + f.String() + "; `meridian heal` removes network faults)"
}
