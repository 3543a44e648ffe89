package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/layout"
)

// countCrash counts a crash in the middle of the write that is named op.
func (w *simulation) countCrash(op string, powerLost bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case strings.HasPrefix(op, "save ") && powerLost:
		w.situations[simulator.PowerLossInRing]++
	case strings.Contains(op, "snapshot") || strings.HasPrefix(op, "restore"):
		w.situations[simulator.CrashInSnapshot]++
	case op == "write entries":
		w.situations[simulator.CrashInAppend]++
	case op == "write LastVote":
		w.situations[simulator.CrashInVote]++
	}
}

// powerLossTimeout limits the wait for the write that a power loss is meant to interrupt.
const powerLossTimeout = 2 * time.Second

// breakAtWrite is breakHardware, but a power loss first waits for the write that the trial's tuning names.
func (w *simulation) breakAtWrite(ctx context.Context, f chaos.Fault, nodes []string) (repair func(), err error) {
	if op := w.job.Trial.Tuning.PowerLossAt; op != "" && f.Kind == powerLoss {
		select {
		case <-w.c.Machines.Trap(nodes[0], op):
			w.countCrash(op, true)
		case <-time.After(powerLossTimeout):
			w.c.Machines.Disarm(nodes[0])
		}
	}
	return w.breakHardware(ctx, f, nodes)
}

// elections returns the log lines in which a node took over as its Region's leader from another. It also counts the
// nodes that led again without a restart in between.
func (w *simulation) elections() (changes []logLine, reelections int) {
	leaders := map[string]string{} // by Region
	hasLed := map[string]bool{}    // by node, since its start
	for _, l := range w.log.lines {
		if strings.Contains(l.text, "raft: initial configuration") {
			delete(hasLed, l.node)
		}
		if !strings.Contains(l.text, "msg=leading ") {
			continue
		}
		region := layout.RegionOf(l.node)
		if previous, ok := leaders[region]; ok && previous != l.node {
			changes = append(changes, l)
		}
		if hasLed[l.node] {
			reelections++
		}
		leaders[region] = l.node
		hasLed[l.node] = true
	}
	return changes, reelections
}

// countOverlaps counts the elections and snapshot installs that happened during a change of a key or during
// another fault.
func (w *simulation) countOverlaps(faults []chaos.Applied) {
	elections, reelections := w.elections()
	handoffs := w.periods(logevent.HandoffBegun, logevent.PrimaryTaken, logevent.HandoffAborted)
	rotations := w.periods(logevent.RotationStarted, logevent.RotationActivated, logevent.RotationAbandoned)
	skews := w.faultPeriods(faults, skew)
	stalls := w.faultPeriods(faults, slowDisk, starve)
	partitions := w.faultPeriods(faults, chaos.Isolate, chaos.Cut, chaos.OneWay, chaos.WipeBroker)
	w.situations[simulator.ElectionInHandoff] = countWithin(elections, handoffs)
	w.situations[simulator.ElectionInRotation] = countWithin(elections, rotations)
	w.situations[simulator.SnapshotInRotation] = countWithin(w.restores, rotations)
	w.situations[simulator.ElectionInSkew] = countWithin(elections, skews)
	w.situations[simulator.ElectionInStall] = countWithin(elections, stalls)
	w.situations[simulator.AdvanceInPartition] = countWithin(w.clockAdvances(), partitions)
	w.situations[simulator.Reelection] = reelections
}

type period struct{ begin, end time.Time }

// faultPeriods returns the times during which a fault of one of the kinds was active.
func (w *simulation) faultPeriods(faults []chaos.Applied, kinds ...chaos.Kind) (list []period) {
	for _, a := range faults {
		if slices.Contains(kinds, a.Fault.Kind) {
			list = append(list, period{w.began.Add(time.Duration(a.Begin)), w.began.Add(time.Duration(a.End))})
		}
	}
	return list
}

// clockAdvances returns the moments at which a Region advanced its clock.
func (w *simulation) clockAdvances() (moments []logLine) {
	for _, e := range w.events {
		if logevent.Type(e.Type) == logevent.ClockAdvanced {
			moments = append(moments, logLine{at: e.at})
		}
	}
	return moments
}

// periods returns the times from each event of the type begin to the key's next event of a type in ends.
func (w *simulation) periods(begin logevent.Type, ends ...logevent.Type) (list []period) {
	open := map[string]time.Time{}
	for _, e := range w.events {
		since, isOpen := open[e.Key]
		switch {
		case logevent.Type(e.Type) == begin && !isOpen:
			open[e.Key] = e.at
		case slices.Contains(ends, logevent.Type(e.Type)) && isOpen:
			list = append(list, period{since, e.at})
			delete(open, e.Key)
		}
	}
	return list
}

func countWithin(moments []logLine, periods []period) (n int) {
	for _, m := range moments {
		if slices.ContainsFunc(periods, func(p period) bool { return m.at.After(p.begin) && m.at.Before(p.end) }) {
			n++
		}
	}
	return n
}
