package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/effects"
	"github.com/meridian-kms/meridian/region/layout"
)

// checkEffects runs the checker "effects" on the recorded writes and the leaders' event logs.
func (sim *simulation) checkEffects(report *chaos.Report) clients.Verdict {
	run := effects.Run{
		Writes:             sim.writes.Writes(),
		Began:              sim.began,
		LoadBegan:          sim.began.Add(time.Duration(report.LoadBegin)),
		DelaysDeletion:     sim.mayDelayDeletion(report.Faults),
		IgnoresInvocations: slices.ContainsFunc(report.Faults, mayLoseResponseToWrite),
	}
	converged := func(v clients.Verdict) bool { return v.Checker == "settled" && v.OK() }
	if slices.ContainsFunc(report.Verdicts, converged) {
		run.Converged = time.Now()
		time.Sleep(effects.SchedulerDelay)
	}

	var err error
	run.Logs, err = sim.readLogs()
	if err != nil {
		return clients.Verdict{Checker: effects.Name, Undecided: err.Error()}
	}
	return effects.Check(run)
}

// mayDelayDeletion reports whether a lag profile of the run may have had a delay of the class "deletion".
func (sim *simulation) mayDelayDeletion(faults []chaos.Applied) bool {
	if lag := sim.job.Trial.Lag; lag != nil && lag.Deletion.Longest() > 0 {
		return true
	}
	choosesClasses := func(a chaos.Applied) bool { return a.Fault.Kind == chaos.Lag && len(a.Fault.Flags) > 0 }
	return slices.ContainsFunc(faults, choosesClasses)
}

// mayLoseResponseToWrite reports whether a fault is the rule lost-response with flags. By default, it spares writes.
func mayLoseResponseToWrite(a chaos.Applied) bool {
	return a.Fault.Kind == chaos.LostResponse && len(a.Fault.Flags) > 0
}

// readLogs returns the event log of each Region.
func (sim *simulation) readLogs() (map[string][]effects.Record, error) {
	file, err := layout.ReadCluster(sim.c.Dir) // faults may have replaced nodes
	if err != nil {
		return nil, err
	}
	logs := map[string][]effects.Record{}
	for _, region := range file.Regions {
		logs[region.Name], err = sim.readLog(&region)
		if err != nil {
			return nil, fmt.Errorf("read the event log of %s: %w", region.Name, err)
		}
	}
	return logs, nil
}

func (sim *simulation) readLog(region *layout.Region) ([]effects.Record, error) {
	ctx, cancel := context.WithTimeout(sim.t.Context(), time.Minute)
	defer cancel()
	leader, err := sim.c.Client().Leader(ctx, region)
	if err != nil {
		return nil, err
	}
	log, err := effects.ReadLog(ctx, leader)
	if err != nil {
		return nil, err
	}

	sim.mu.Lock()
	defer sim.mu.Unlock()
	for i := range log {
		log[i].Applied = sim.applied[region.Name].of(log[i].Seq)
	}
	return log, nil
}
