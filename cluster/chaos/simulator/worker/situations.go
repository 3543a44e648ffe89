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
func (sim *simulation) countCrash(op string, powerLost bool) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	switch {
	case strings.HasPrefix(op, "save ") && powerLost:
		sim.situations[simulator.PowerLossInRing]++
	case strings.Contains(op, "snapshot") || strings.HasPrefix(op, "restore"):
		sim.situations[simulator.CrashInSnapshot]++
	case op == "write entries":
		sim.situations[simulator.CrashInAppend]++
	case op == "write LastVote":
		sim.situations[simulator.CrashInVote]++
	}
}

// powerLossTimeout limits the wait for the write that a power loss is meant to interrupt.
const powerLossTimeout = 2 * time.Second

// breakAtWrite is breakHardware, but a power loss first waits for the write that the trial's tuning names.
func (sim *simulation) breakAtWrite(ctx context.Context, f chaos.Fault, nodes []string) (repair func(), err error) {
	if op := sim.job.Trial.Tuning.PowerLossAt; op != "" && f.Kind == powerLoss {
		select {
		case <-sim.c.Machines.Trap(nodes[0], op):
			sim.countCrash(op, true)
		case <-time.After(powerLossTimeout):
			sim.c.Machines.Disarm(nodes[0])
		}
	}
	return sim.breakHardware(ctx, f, nodes)
}

// elections returns the log lines in which a node took over as its Region's leader from another. It also counts the
// nodes that led again without a restart in between.
func (sim *simulation) elections() (changes []logLine, reelections int) {
	leaders := map[string]string{} // by Region
	hasLed := map[string]bool{}    // by node, since its start
	for _, l := range sim.log.lines {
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
func (sim *simulation) countOverlaps(faults []chaos.Applied) {
	elections, reelections := sim.elections()
	handoffs := sim.periods(logevent.HandoffBegun, logevent.PrimaryTaken, logevent.HandoffAborted)
	rotations := sim.periods(logevent.RotationStarted, logevent.RotationActivated, logevent.RotationAbandoned)
	skews := sim.faultPeriods(faults, skew)
	stalls := sim.faultPeriods(faults, slowDisk, starve)
	partitions := sim.faultPeriods(faults, chaos.Isolate, chaos.Cut, chaos.OneWay, chaos.WipeBroker)
	sim.situations[simulator.ElectionInHandoff] = countWithin(elections, handoffs)
	sim.situations[simulator.ElectionInRotation] = countWithin(elections, rotations)
	sim.situations[simulator.SnapshotInRotation] = countWithin(sim.restores, rotations)
	sim.situations[simulator.ElectionInSkew] = countWithin(elections, skews)
	sim.situations[simulator.ElectionInStall] = countWithin(elections, stalls)
	sim.situations[simulator.AdvanceInPartition] = countWithin(sim.clockAdvances(), partitions)
	sim.situations[simulator.Reelection] = reelections
}

type period struct{ begin, end time.Time }

// faultPeriods returns the times during which a fault of one of the kinds was active.
func (sim *simulation) faultPeriods(faults []chaos.Applied, kinds ...chaos.Kind) (list []period) {
	for _, a := range faults {
		if slices.Contains(kinds, a.Fault.Kind) {
			list = append(list, period{sim.began.Add(time.Duration(a.Begin)), sim.began.Add(time.Duration(a.End))})
		}
	}
	return list
}

// clockAdvances returns the moments at which a Region advanced its clock.
func (sim *simulation) clockAdvances() (moments []logLine) {
	for _, e := range sim.events {
		if logevent.Type(e.Type) == logevent.ClockAdvanced {
			moments = append(moments, logLine{at: e.at})
		}
	}
	return moments
}

// periods returns the times from each event of the type begin to the key's next event of a type in ends.
func (sim *simulation) periods(begin logevent.Type, ends ...logevent.Type) (list []period) {
	open := map[string]time.Time{}
	for _, e := range sim.events {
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
