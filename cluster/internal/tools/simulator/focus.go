package simulator

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/base/faultspec"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// This file steers some seeds toward the rules of the replication protocol. Bursts of random faults reach few of them,
// because the Regions are rarely connected for long enough to get past the first message of an exchange. `make reach`
// shows what the seeds still miss.

// Each of these operations starts a group of clients; see chaos.Options.NodeClients.
const (
	handoffs  = "UpdatePrimaryRegion"
	deletions = "ScheduleKeyDeletion"
	imports   = "ImportKeyMaterial"
)

const day = 24 * time.Hour

// A focus pairs a group of clients with the faults that its rules need.
type focus struct {
	operation string
	lanes     []lane // they overlap
}

// A lane is a sequence of faults with pauses between them.
type lane struct {
	pause time.Duration // the mean
	// episodes take turns. Each returns some faults, whose times count from its beginning.
	episodes []episode
}

// An episode strikes the first Region, or its link to the second.
type episode func(r *rand.Rand, region, peer string) chaos.Schedule

var (
	takeovers  = []episode{loss(faultspec.ModeSplit), loss(faultspec.ModeFence), loss(faultspec.ModeSplit)}
	recoveries = []episode{loss(faultspec.ModeBackup), loss(faultspec.ModeEmpty), loss(faultspec.ModeBackup)}

	// A clock advance stops at the time limit of every handoff, so it never gets as far as a deletion while
	// primaries keep moving.
	weeks = lane{1500 * time.Millisecond, []episode{advance(8 * day), advance(8 * day), advance(91 * day)}}
)

var focuses = []focus{
	{handoffs, []lane{{2500 * time.Millisecond, []episode{killLeader, killLeader, killLeader, longPartition}}}},
	{deletions, []lane{{2 * time.Second, []episode{weekApart}}, {10 * time.Second, []episode{killLeader}}}},
	{deletions, []lane{weeks, {3 * time.Second, takeovers}}},
	{imports, []lane{{4 * time.Second, []episode{longPartition, killLeader, loss(faultspec.ModeBackup)}}}},
	{handoffs, []lane{{3500 * time.Millisecond, []episode{longPartition}}}},
	{deletions, []lane{weeks, {4 * time.Second, recoveries}}},
	{handoffs, []lane{{3 * time.Second, []episode{lateFence, loss(faultspec.ModeBackup), anyLoss}}}},
}

// shortestFocus is the duration that a run needs for the first episodes.
const shortestFocus = 15 * time.Second

// focus returns the focus of every third seed, and nil for the others or if the settings rule it out.
// The focuses take turns.
func (s Settings) focus(seed uint64) *focus {
	choosesFaults := s.Schedule != nil || s.Kinds != nil
	tooSmall := len(s.Regions) == 1 || s.Clients == 1 || (s.For > 0 && s.For < shortestFocus)
	if seed%3 != 0 || choosesFaults || tooSmall {
		return nil
	}
	return &focuses[seed/3%uint64(len(focuses))]
}

// shape gives the trial a cluster and a workload that spend their CPU time on the focus.
func (f *focus) shape(r *rand.Rand, t *Trial) {
	t.Regions = cluster.DefaultRegions()[:pick(r, 2, 2, 3)]
	t.Nodes = 1
	t.For = Duration(time.Minute / time.Duration(len(t.Regions)))
	t.Clients = 2
	t.Pace = milliseconds(1000)
	t.NodeClients = true
	t.keepOnly(f.operation)
	t.Tuning.ReadReplica = false
	t.Tuning.Straggler /= 5
	t.Lag = nil
	if r.IntN(2) == 0 || f.operation == imports {
		t.Lag = briefLag(r)
	}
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

// faults returns a schedule for the trial's cluster, which must have several Regions.
func (f *focus) faults(r *rand.Rand, t *Trial) chaos.Schedule {
	schedule := f.slowLinks(r, t)
	schedule = append(schedule, f.unreliableLink(r, t)...)
	end := time.Duration(t.For) - faultMargin
	for _, l := range f.lanes {
		turn := r.IntN(len(l.episodes))
		for at := faultMargin + l.pause; at < end; at += l.pause/2 + upTo(r, l.pause) {
			order := r.Perm(len(t.Regions))
			faults := l.episodes[turn%len(l.episodes)](r, t.Regions[order[0]], t.Regions[order[1]])
			for _, fault := range faults {
				fault.At += at
				if fault.At < end {
					fault.For = min(fault.For, end-fault.At)
					schedule = append(schedule, fault)
				}
			}
			at += endOf(faults)
			turn++
		}
	}
	slices.SortStableFunc(schedule, byStart)
	return schedule
}

// slowLinks returns faults that delay each link between Regions throughout the load. Without them, an exchange takes
// no virtual time, so no request or fault falls between two of its messages.
func (f *focus) slowLinks(r *rand.Rand, t *Trial) (schedule chaos.Schedule) {
	for i, a := range t.Regions {
		for _, b := range t.Regions[:i] {
			latency := 150*time.Millisecond + upTo(r, 150*time.Millisecond)
			if f.operation != handoffs { // each step of a clock advance waits for replication
				latency /= 5
			}
			delay := chaos.Fault{Kind: chaos.Delay, Places: []string{a, b}, By: latency, For: time.Duration(t.For)}
			schedule = append(schedule, delay)
		}
	}
	return schedule
}

// unreliableLink sometimes returns a fault that duplicates or drops single messages throughout the load.
func (f *focus) unreliableLink(r *rand.Rand, t *Trial) chaos.Schedule {
	fault := pick(r, chaos.Fault{}, chaos.Fault{Kind: chaos.Duplicate, P: 0.2}, chaos.Fault{Kind: chaos.Drop, P: 0.02})
	stallsClock := fault.Kind == chaos.Drop && f.operation == deletions
	if fault.Kind == "" || stallsClock {
		return nil
	}
	fault.Places = t.Regions[:2]
	fault.For = time.Duration(t.For)
	return chaos.Schedule{fault}
}

func killLeader(_ *rand.Rand, region, _ string) chaos.Schedule {
	return chaos.Schedule{{Kind: chaos.Kill, Places: []string{region + "/leader"}, For: 100 * time.Millisecond}}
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
