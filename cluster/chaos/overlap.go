package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
)

// This file says which faults can be active together, and checks that those of a written schedule were. Nothing here
// protects a quorum: only the gaps in a generated schedule do.

// An OverlapRule returns why two faults cannot be active at the same time, or "" if they can.
type OverlapRule func(a, b Fault) (reason string)

// ClusterOverlaps is the rule of a test of Meridian, on real processes and in a simulation.
func ClusterOverlaps(a, b Fault) string {
	sameKind := a.Kind == b.Kind
	switch {
	case sameKind && a.Kind == Lag:
		return "a cluster has only one lag profile"
	case sameKind && a.spec().Degrades && regionOf(a.Places[0]) == regionOf(b.Places[0]):
		return "a Region has only one " + string(a.Kind) + " at a time"
	case !a.spec().Exclusive || !b.spec().Exclusive || (a.stopsProcess() && b.stopsProcess()):
		return ""
	case a.sharesRegion(b) || a.rollsEveryRegion() || b.rollsEveryRegion():
		needsNodes := a
		if a.stopsProcess() {
			needsNodes = b
		}
		return needsNodes.spec().Spelling() + " must be the only fault that stops or starts nodes of its Region"
	}
	return ""
}

// ProgramOverlaps is the rule of a test of a program, which blames each failed request on one fault.
func ProgramOverlaps(a, b Fault) string {
	switch {
	case a.Kind == Lag:
		return ClusterOverlaps(a, b)
	case a.sharesRegion(b):
		return "in the test of a program, the nodes of a Region have one fault at a time"
	}
	return ""
}

// stopsProcess reports whether the fault does nothing but keep nodes from running.
func (f Fault) stopsProcess() bool { return f.Kind == Kill || f.Kind == Pause }

func (f Fault) rollsEveryRegion() bool { return f.Kind == Roll && len(f.Places) == 0 }

// sharesRegion reports whether both faults affect nodes of one Region.
func (f Fault) sharesRegion(other Fault) bool {
	regions := other.regions()
	return slices.ContainsFunc(f.regions(), func(region string) bool { return slices.Contains(regions, region) })
}

// scheduledEnd returns when the schedule ends the fault. One without a duration covers only its start time.
func (f Fault) scheduledEnd() time.Duration { return f.At + cmp.Or(f.For, time.Millisecond) }

// eachOverlap calls visit with the indexes of each pair of faults that the sorted schedule has active at the same time,
// until it returns false.
func (s Schedule) eachOverlap(visit func(earlier, later int) bool) {
	var active []int
	for later, f := range s {
		if f.Kind == converge { // it ends the active faults, and delays the later ones
			active = nil
			continue
		}
		active = slices.DeleteFunc(active, func(i int) bool { return s[i].scheduledEnd() <= f.At })
		for _, earlier := range active {
			if !visit(earlier, later) {
				return
			}
		}
		active = append(active, later)
	}
}

// Separated returns a copy of the sorted schedule in which each fault begins only after the earlier ones that the rule
// does not let it overlap.
func (s Schedule) Separated(rule OverlapRule) Schedule {
	s = slices.Clone(s)
	var pending []Fault // the earlier faults that may not have ended
	for i := range s {
		pending = slices.DeleteFunc(pending, func(earlier Fault) bool { return earlier.scheduledEnd() <= s[i].At })
		for _, earlier := range pending {
			if earlier.scheduledEnd() > s[i].At && rule(earlier, s[i]) != "" {
				s[i].At = earlier.scheduledEnd()
			}
		}
		pending = append(pending, s[i])
	}
	slices.SortStableFunc(s, byStart)
	return s
}

// markUnmet sets TimingNote for each fault that was not active together with one that it was written to overlap.
func markUnmet(applied []Applied) {
	var ran []*Applied
	for i := range applied {
		if applied[i].Error == "" {
			ran = append(ran, &applied[i])
		}
	}
	slices.SortStableFunc(ran, func(a, b *Applied) int { return byStart(a.Fault, b.Fault) })
	var written Schedule
	for _, a := range ran {
		written = append(written, a.Fault)
	}

	written.eachOverlap(func(earlier, later int) bool {
		a, b := ran[earlier], ran[later]
		if a.Begin > b.Begin {
			a, b = b, a
		}
		hasDuration := a.Fault.For > 0 || b.Fault.For > 0
		if gap := time.Duration(b.Begin - cmp.Or(a.reverting, a.End)); hasDuration && gap > 0 {
			text := fmt.Sprintf("it began %s after the end of %s %s, which it should overlap",
				gap.Round(time.Millisecond), a.Fault.At, a.Text)
			b.TimingNote = cmp.Or(b.TimingNote, text)
		}
		return true
	})
}

// checkSchedule returns the verdict "schedule", which names each fault that did not run, and the incomplete
// clock advances. It is undecided unless each fault of written, which may be nil, has run as written.
func checkSchedule(applied []Applied, missed []Missed, written Schedule) clients.Verdict {
	v := clients.Verdict{Checker: "schedule", Unit: "faults"}
	required := written != nil
	if required {
		markUnmet(applied)
	}
	for _, a := range applied {
		note := func(what, why string) {
			v.Notes = append(v.Notes, fmt.Sprintf("%s: %s %s: %s", what, a.Fault.At, a.Text, why))
		}
		switch {
		case a.Error != "":
			note("failed", a.Error)
			continue
		case a.NoTargetReason != "":
			note("did not run", a.NoTargetReason)
			continue
		case required && a.TimingNote != "":
			note("not as written", a.TimingNote)
			continue
		case a.isIncompleteAdvance():
			note("incomplete", a.OverrunError)
		case required && a.OverrunError != "":
			note("late or incomplete", a.OverrunError)
		}
		v.Checked++
	}
	for _, m := range missed {
		v.Notes = append(v.Notes, fmt.Sprintf("never began: %s %s: %s", m.Fault.At, m.Text, m.Reason))
	}

	switch {
	case v.Checked < len(written):
		const text = "%d of the schedule's %d faults did not run as written"
		v.Undecided = fmt.Sprintf(text, len(written)-v.Checked, len(written))
		if len(applied)+len(missed) < len(written) {
			v.Undecided += ", and the load ended before the last: increase --for"
		}
	case len(applied)+len(missed) == 0:
		v.Notes = []string{"skipped: no fault was due"}
	}
	return v
}
