package main

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file counts the races of ReplicateKey and UpdatePrimaryRegion that a run had. Coverage cannot show them,
// because the same code runs whichever step of the protocol a request or a fault meets.

// A handoffStep is the time during which one of the four messages of a handoff is under way.
type handoffStep struct {
	period
	name     string
	key      string
	from, to string           // the old and the new primary Region
	ages     [2]time.Duration // of the handoff when the step began and ended, in Region time
}

// stages lists the steps, each with the event that completes it, and whether the new primary logs that.
var stages = []struct {
	name     string
	event    logevent.Type
	atTarget bool
}{
	{"1 proposal", logevent.Frozen, true},
	{"2 consent", logevent.PrimaryRelinquished, false},
	{"3 offer", logevent.PrimaryTaken, true},
	{"4 takeover", logevent.Thawed, false},
}

// handoffEnds lists the events of the old primary that end a handoff at any step. Frozen belongs to the next one.
var handoffEnds = []logevent.Type{
	logevent.Thawed, logevent.Frozen, logevent.HandoffAborted,
	logevent.Returned, logevent.PrimaryForced, logevent.PrimaryResumed,
}

// handoffSteps returns the steps that the events show from beginning to end.
func handoffSteps(events []event) (steps []handoffStep) {
	events = slices.Clone(events)
	slices.SortStableFunc(events, func(a, b event) int { return a.at.Compare(b.at) })
	for i, e := range events {
		if logevent.Type(e.Type) == logevent.HandoffBegun {
			steps = append(steps, stepsOf(e, events[i+1:])...)
		}
	}
	return steps
}

// stepsOf follows one handoff through the later events.
func stepsOf(begun event, later []event) (steps []handoffStep) {
	data := logevent.Decode(&begun.Event)
	step := handoffStep{key: begun.Key, from: begun.Region, to: data.HandoffTarget()}
	step.end = begun.at
	for _, e := range later {
		stage := stages[len(steps)]
		region := step.from
		if stage.atTarget {
			region = step.to
		}
		completes := e.Region == region && logevent.Type(e.Type) == stage.event
		ends := e.Region == step.from && slices.Contains(handoffEnds, logevent.Type(e.Type))
		if e.Key != step.key || (!completes && !ends) {
			continue
		}
		step.name = stage.name
		step.period = period{step.end, e.at}
		step.ages = [2]time.Duration{step.ages[1], dateOf(e).Sub(dateOf(begun))}
		steps = append(steps, step)
		if ends {
			break
		}
	}
	return steps
}

func dateOf(e event) time.Time {
	date, _ := time.Parse(time.RFC3339, e.Time) // checkRegionTime reports an invalid one
	return date
}

// handoffLimit is the Region time after which a primary aborts a handoff.
const handoffLimit = 30 * time.Second

// countRaces returns how often each race occurred, and has an entry for those that did not.
func (sim *simulation) countRaces(requests []history.Entry, faults []chaos.Applied) map[string]int {
	sent := map[[2]string][]logLine{} // by key and Region
	for _, r := range requests {
		if r.Operation != "DescribeKey" {
			place := [2]string{r.Request.Key, r.Region}
			sent[place] = append(sent[place], logLine{at: sim.began.Add(time.Duration(r.Start))})
		}
	}
	losses := sim.leaderLosses()
	steps := handoffSteps(sim.events)
	for _, stage := range stages {
		steps = append(steps, handoffStep{name: stage.name})
	}
	races := map[string]int{"ReplicateKey returns before its replica exists": sim.countLateReplicas(requests)}
	for _, s := range steps {
		prefix := "handoff step " + s.name + ": "
		during := []period{s.period}
		races[prefix+"request to the old primary"] += countWithin(sent[[2]string{s.key, s.from}], during)
		races[prefix+"request to the new primary"] += countWithin(sent[[2]string{s.key, s.to}], during)
		races[prefix+"old primary loses its leader"] += countWithin(losses[s.from], during)
		races[prefix+"new primary loses its leader"] += countWithin(losses[s.to], during)
		races[prefix+"partition beyond the time limit"] += sim.countLongPartitions(s, faults)
	}
	return races
}

// countLongPartitions counts the partitions between a step's Regions during which it exceeded the time limit.
func (sim *simulation) countLongPartitions(s handoffStep, faults []chaos.Applied) (n int) {
	between := slices.DeleteFunc(slices.Clone(faults), func(a chaos.Applied) bool {
		return slices.ContainsFunc(a.Fault.Places, func(place string) bool { return place != s.from && place != s.to })
	})
	expired := s.ages[0] < handoffLimit && s.ages[1] >= handoffLimit
	for _, p := range sim.faultPeriods(between, chaos.Cut, chaos.Isolate) {
		if expired && p.begin.Before(s.end) && p.end.After(s.begin) {
			n++
		}
	}
	return n
}

// leaderLosses returns the moments at which a leader crashed or stepped down, by Region.
func (sim *simulation) leaderLosses() map[string][]logLine {
	losses := map[string][]logLine{}
	leading := map[string]bool{} // by node
	for _, l := range sim.log.lines {
		switch {
		case strings.Contains(l.text, "msg=leading "):
			leading[l.node] = true
		case leading[l.node] && leaderLossText.MatchString(l.text):
			leading[l.node] = false
			region := layout.RegionOf(l.node)
			losses[region] = append(losses[region], l)
		}
	}
	return losses
}

var leaderLossText = regexp.MustCompile(`no longer leading|the process dies|the power is off`)

// countLateReplicas counts the successful ReplicateKey requests during which no replica of the key was created.
func (sim *simulation) countLateReplicas(requests []history.Entry) (n int) {
	for _, r := range requests {
		createsReplica := func(e event) bool {
			at := e.at.Sub(sim.began).Milliseconds()
			during := at >= r.Start/1e6 && at <= r.End/1e6
			return logevent.Type(e.Type) == logevent.ReplicaCreated && e.Key == r.Request.Key && during
		}
		replicated := r.Operation == "ReplicateKey" && r.Outcome == history.OK
		if replicated && !slices.ContainsFunc(sim.events, createsReplica) {
			n++
		}
	}
	return n
}
