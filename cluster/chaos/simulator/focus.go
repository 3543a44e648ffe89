package simulator

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// This file steers some seeds toward the rules of the replication protocol. Bursts of random faults reach few of them,
// because the Regions are rarely connected for long enough to get past the first message of an exchange. TestReach
// shows what the seeds still miss.

// Each of these operations starts a group of clients; see chaos.Options.ExtraClients.
const (
	handoffs  = "UpdatePrimaryRegion"
	deletions = "ScheduleKeyDeletion"
	imports   = "ImportKeyMaterial"
)

const day = 24 * time.Hour

// groups holds the operations of which a seed with several Regions has one.
var groups = []string{handoffs, deletions, imports, handoffs, deletions, handoffs, deletions}

// A lane is a sequence of faults with pauses between them.
type lane struct {
	pause time.Duration // the mean
	// episodes take turns. Each returns some faults, whose times count from its beginning.
	episodes []episode
}

// An episode strikes the first Region, or its link to the second.
type episode func(r *rand.Rand, region, peer string) chaos.Schedule

// shortestFocus is the duration that a run needs for the first episodes.
const shortestFocus = 15 * time.Second

// initialPartitionTime is about how long [Trial.initialPartition] delays the lanes.
const initialPartitionTime = 8 * time.Second

// hasFocus reports whether a trial spends its CPU time on one group of clients. Three in four of those with several
// Regions do, unless the settings rule it out.
func (s Settings) hasFocus(t Trial) bool {
	choosesFaults := s.Schedule != nil || s.Kinds != nil
	tooSmall := len(t.Regions) == 1 || s.Clients == 1 || (s.For > 0 && s.For < shortestFocus)
	return t.Seed%4 != 1 && !choosesFaults && !tooSmall
}

// focusOn gives the trial a group of clients, few others, and delays that end within the run.
func (t *Trial) focusOn(r *rand.Rand, group string) {
	t.For = Duration(time.Minute / time.Duration(len(t.Regions)))
	if t.Nodes > 1 { // costly
		t.For = t.For * 2 / 3
	}
	t.For = max(t.For, Duration(shortestFocus))
	if group == handoffs {
		t.For += Duration(initialPartitionTime)
	}
	t.Clients = 2
	t.Pace = milliseconds(1000)
	t.ExtraClients = true
	t.FamiliesOnly = r.IntN(4) > 0
	t.keepOnly(group)

	t.Tuning.MaxReorderDelay /= 5
	t.Lag = nil
	if r.IntN(2) == 0 || group == imports {
		t.Lag = briefLag(r)
	}
}

// chooseLanes returns the lanes of a focus, which overlap. The group decides only how the clock advances.
func (t *Trial) chooseLanes(r *rand.Rand, group string) (lanes []lane) {
	outages := []episode{longPartition}
	if group == deletions {
		outages = []episode{weekApart}
	}
	losesRegions := r.IntN(2) == 0
	if losesRegions {
		outages = append(outages, pick(r, regionLosses...), pick(r, regionLosses...))
	}

	// Leaders are also lost between the outages, while the Regions exchange messages.
	leaderLosses := []episode{t.leaderLoss(r), t.leaderLoss(r), t.leaderLoss(r)}
	between := leaderLosses[:pick(r, 0, 1, 3)]
	main := lane{pause: 2500 * time.Millisecond}
	for _, outage := range outages {
		main.episodes = append(main.episodes, outage)
		main.episodes = append(main.episodes, between...)
	}
	lanes = []lane{main, {pick[time.Duration](r, 2, 5, 10) * time.Second, leaderLosses}}

	// A clock advance stops at the time limit of every handoff, so it never gets as far as a deletion while
	// primaries keep moving.
	if group == deletions && losesRegions {
		weeks := []episode{advance(8 * day), advance(8 * day), advance(91 * day)}
		lanes = append(lanes, lane{1500 * time.Millisecond, weeks})
	}
	return lanes
}

var regionLosses = []episode{
	loss(faultspec.ModeSplit), loss(faultspec.ModeSplit), loss(faultspec.ModeFence), lateFence,
	loss(faultspec.ModeBackup), loss(faultspec.ModeBackup), loss(faultspec.ModeEmpty), anyLoss,
}

// leaderLoss returns a random way to lose a leader. One that is deposed keeps running, with the state of its term.
func (t *Trial) leaderLoss(r *rand.Rand) episode {
	const restart, election = 100 * time.Millisecond, 1500 * time.Millisecond
	ways := []episode{atLeader(chaos.Kill, restart), atLeader(powerLoss, restart)}
	if t.Nodes >= 3 {
		isolate := atLeader(chaos.Isolate, election)
		ways = append(ways, isolate, isolate, atLeader("clog", 2*election), atLeader("hung-disk", election), reelect)
	}
	return pick(r, ways...)
}

// keepOnly leaves the workload one of the three operations that start a group of clients.
func (t *Trial) keepOnly(operation string) {
	startsClients := func(op string) bool { return op == handoffs || op == deletions || op == imports }
	t.Operations = slices.DeleteFunc(t.Operations, startsClients)
	t.Operations = append(t.Operations, operation)
	slices.Sort(t.Operations)
}

// briefLag returns a profile under which replicas are Creating and most rotations take time. Unlike those of the
// presets, its delays end within a run.
func briefLag(r *rand.Rand) *lagprofile.Profile {
	delay := func() lagprofile.Dist { return lagprofile.Fixed(500*time.Millisecond + upTo(r, time.Second)) }
	return &lagprofile.Profile{
		Name:    "brief",
		Classes: map[lagprofile.Class]lagprofile.Dist{lagprofile.Creation: delay(), lagprofile.Material: delay()},
		Rotation: lagprofile.Dist{
			Shape:  lagprofile.Percentiles,
			Points: []float64{0, 40, 50, 100},
			Values: []time.Duration{0, 0, time.Second, 2 * time.Second},
		},
	}
}

// focusFaults returns the schedule of a focus. The trial must have several Regions.
func (t *Trial) focusFaults(r *rand.Rand, group string) chaos.Schedule {
	schedule := t.slowLinks(r, group)
	schedule = append(schedule, t.unreliableLink(r, group)...)
	if r.IntN(4) == 0 {
		schedule = append(schedule, t.shortStalls(r)...)
	}

	start := faultMargin
	if group == handoffs {
		initial := t.initialPartition(r)
		schedule = append(schedule, initial...)
		start = initial.End()
	}

	end := time.Duration(t.For) - faultMargin
	for _, l := range t.chooseLanes(r, group) {
		round := r.IntN(len(l.episodes))
		for at := start + l.pause; at < end; at += l.pause/2 + upTo(r, l.pause) {
			order := r.Perm(len(t.Regions))
			faults := l.episodes[round%len(l.episodes)](r, t.Regions[order[0]], t.Regions[order[1]])
			for _, fault := range faults {
				fault.At += at
				if fault.At < end {
					fault.For = min(fault.For, end-fault.At)
					schedule = append(schedule, fault)
				}
			}
			at += faults.End()
			round++
		}
	}
	slices.SortStableFunc(schedule, byStart)
	return schedule
}

// initialPartition returns a long partition that precedes the lanes, while handoffs are at all of their steps. Any
// fault holds most of them at their first message for a while, so a later partition seldom meets the last ones.
func (t *Trial) initialPartition(r *rand.Rand) chaos.Schedule {
	at := 3*time.Second + upTo(r, 2*time.Second) // the clients first create and replicate their keys
	faults := longPartition(r, pick(r, t.Regions...), "")
	for i := range faults {
		faults[i].At += at
	}
	return faults
}

// slowLinks returns faults that delay each link between Regions throughout the load. Without them, an exchange takes
// no virtual time, so no request or fault falls between two of its messages.
func (t *Trial) slowLinks(r *rand.Rand, group string) (schedule chaos.Schedule) {
	for i, a := range t.Regions {
		for _, b := range t.Regions[:i] {
			latency := 150*time.Millisecond + upTo(r, 150*time.Millisecond)
			if group != handoffs { // each step of a clock advance waits for replication
				latency /= 5
			}
			delay := chaos.Fault{Kind: chaos.Delay, Places: []string{a, b}, By: latency, For: time.Duration(t.For)}
			schedule = append(schedule, delay)
		}
	}
	return schedule
}

// unreliableLink sometimes returns a fault that duplicates or drops single messages throughout the load.
func (t *Trial) unreliableLink(r *rand.Rand, group string) chaos.Schedule {
	fault := pick(r, chaos.Fault{}, chaos.Fault{Kind: chaos.Duplicate, P: 0.2}, chaos.Fault{Kind: chaos.Drop, P: 0.02})
	stallsClock := fault.Kind == chaos.Drop && group == deletions
	if fault.Kind == "" || stallsClock {
		return nil
	}
	fault.Places = t.Regions[:2]
	fault.For = time.Duration(t.For)
	return chaos.Schedule{fault}
}

func atLeader(kind chaos.Kind, lasts time.Duration) episode {
	return func(_ *rand.Rand, region, _ string) chaos.Schedule {
		return chaos.Schedule{{Kind: kind, Places: []string{region + "/leader"}, For: lasts}}
	}
}

func reelect(_ *rand.Rand, region, _ string) chaos.Schedule {
	return chaos.Schedule{{Kind: "reelect", Places: []string{region}}}
}

// weekApart lets a deletion's waiting period begin and end while two Regions cannot tell each other.
func weekApart(r *rand.Rand, region, peer string) chaos.Schedule {
	kind := pick(r, chaos.Cut, chaos.Cut, chaos.OneWay)
	return chaos.Schedule{
		{Kind: kind, Places: []string{region, peer}, For: 9*time.Second + upTo(r, 2*time.Second)},
		{Kind: chaos.Clock, At: 1500 * time.Millisecond, By: 8 * day},
	}
}

// longPartition outlasts the time limit of a handoff, which is in Region time. The clock advances only once the
// Regions have noticed that the link is down.
func longPartition(r *rand.Rand, region, _ string) chaos.Schedule {
	return chaos.Schedule{
		{Kind: chaos.Isolate, Places: []string{region}, For: 4500*time.Millisecond + upTo(r, time.Second)},
		{Kind: chaos.Clock, At: 500 * time.Millisecond, By: 40 * time.Second},
	}
}

func advance(by time.Duration) episode {
	return func(*rand.Rand, string, string) chaos.Schedule { return chaos.Schedule{{Kind: chaos.Clock, By: by}} }
}

func loss(mode string) episode {
	return func(r *rand.Rand, region, _ string) chaos.Schedule {
		lasts := time.Second + upTo(r, 3*time.Second)
		if mode == faultspec.ModeSplit || mode == faultspec.ModeBackup { // time to diverge, or for the backup to age
			lasts += 5 * time.Second
		}
		return chaos.Schedule{{Kind: loseRegion, Places: []string{region}, Mode: mode, For: lasts}}
	}
}

func anyLoss(r *rand.Rand, region, peer string) chaos.Schedule {
	return loss(pick(r, faultspec.LossModes()...))(r, region, peer)
}

// lateFence fences a Region only after handoffs to it have had time to begin.
func lateFence(_ *rand.Rand, region, _ string) chaos.Schedule {
	places := []string{region}
	return chaos.Schedule{
		{Kind: chaos.Isolate, Places: places, For: 3 * time.Second},
		{Kind: loseRegion, At: 2 * time.Second, Places: places, Mode: faultspec.ModeFence, For: 2 * time.Second},
	}
}
