// Package liveness is the checker "progress", which measures how long writes and replication stall in a chaos run.
//
// The other checkers look for wrong responses, so a Region that responds to nothing passes them all. This one finds
// each stall (stalls.go), and takes away the time that the faults excuse (excuses.go). If too much remains in one
// piece, the run is undecided. That is no violation, because a starved machine looks the same.
package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
)

// Name is the checker's name in a verdict.
const Name = "progress"

// A Region is a Region of the cluster as the run found it.
type Region struct {
	Name   string
	Voters []string
}

// A Run is what the checker needs to know about a chaos run.
type Run struct {
	Regions         []Region
	ElectionTimeout time.Duration

	History     *history.History // only its marks are read
	Writes      []*history.Entry // those that went through the gateway
	Replication *Replication

	MeasureOnly bool // no stall makes the verdict undecided
}

// Check returns the verdict on a run.
func Check(run Run) clients.Verdict {
	v := clients.Verdict{Checker: Name, Unit: "Regions and links"}
	bound := 20*time.Second + 20*run.ElectionTimeout // the recovery times that docs/reliability.md guarantees
	var exceeded []string
	checkStall := func(what string, all, unexcused stall) {
		v.Checked++
		v.Notes = append(v.Notes, fmt.Sprintf("%s stalled for at most %s, and %s without an excuse",
			what, all.length(), unexcused.length()))
		if unexcused.length() > bound {
			exceeded = append(exceeded, fmt.Sprintf("%s stalled %s", what, unexcused))
		}
	}

	excused := newExcuses(&run)
	for _, r := range run.Regions {
		if stalls := writeStalls(run.Writes, r.Name); len(stalls) > 0 {
			checkStall("writes in "+r.Name, longest(stalls, nil), longest(stalls, excused.writes[r.Name]))
		} else if len(run.Writes) > 0 {
			v.Notes = append(v.Notes, "unjudged: no write went through the gateway to "+r.Name)
		}
	}
	for _, l := range run.links() {
		pending := run.Replication.pending[l].stalls
		unacknowledged := run.Replication.unacknowledged[l].stalls
		// An acknowledged key waits for the peer's own update, which may depend on any other link.
		unexcused := longer(longest(unacknowledged, excused.links[l]), longest(pending, excused.anyLink))
		all := longest(slices.Concat(pending, unacknowledged), nil)
		checkStall("replication from "+l.from+" to "+l.to, all, unexcused)
	}

	if len(exceeded) > 0 && !run.MeasureOnly {
		const text = "%s; no fault excuses that, and the limit is %s: Meridian has a bug, or this machine is overloaded"
		v.Undecided = fmt.Sprintf(text, strings.Join(exceeded, "; "), bound)
	}
	if v.Checked == 0 {
		v.Notes = append(v.Notes, "skipped: the run has one Region, and sent no writes of its own")
	}
	return v
}

// A link is one direction between two Regions.
type link struct{ from, to string }

func (run *Run) links() (links []link) {
	for _, from := range run.Regions {
		for _, to := range run.Regions {
			if from.Name != to.Name {
				links = append(links, link{from.Name, to.Name})
			}
		}
	}
	return links
}

// A period is a range of times in the recording.
type period struct{ start, end int64 }

// appendPeriod adds p to sorted, disjoint periods, none of which starts after it.
func appendPeriod(periods []period, p period) []period {
	if last := len(periods) - 1; last >= 0 && p.start <= periods[last].end {
		periods[last].end = max(periods[last].end, p.end)
		return periods
	}
	return append(periods, p)
}

// longest returns the longest part of a stall that no excused period interrupts. Parts do not add up, because a Region
// needs time to recover after each excuse.
func longest(stalls []stall, excused []period) (found stall) {
	for _, s := range stalls {
		from, end := s[0].start, s[len(s)-1].end
		i, _ := slices.BinarySearchFunc(excused, from, func(p period, t int64) int { return cmp.Compare(p.end, t) })
		for ; i < len(excused) && excused[i].start < end; i++ {
			found = longer(found, s.within(period{from, excused[i].start}))
			from = excused[i].end
		}
		found = longer(found, s.within(period{from, end}))
	}
	return found
}

func longer(a, b stall) stall {
	if b.length() > a.length() {
		return b
	}
	return a
}
