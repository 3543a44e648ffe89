package simulator

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// The kinds of simulated fault to which this package refers.
const (
	powerLoss  chaos.Kind = "power-loss"
	starve     chaos.Kind = "starve"
	loseRegion chaos.Kind = "lose-region"
)

const (
	faultMargin  = time.Second     // without faults, at the start and at the end of the load
	longestFault = 8 * time.Second // unless it endures
)

// longLivedKinds lists the kinds of fault that sometimes last for the rest of the load. They then outlast later faults,
// and in a long run the 30-second limits for a handoff and for a write.
var longLivedKinds = []chaos.Kind{chaos.Isolate, chaos.Cut, chaos.OneWay, "hung-disk"}

// likelyKinds holds the chance that a seed has a kind of fault, in percent, for the kinds that most bugs need. A quiet
// run can show little but stale reads, so it favors the faults that leave a node running but out of touch.
var likelyKinds = []struct {
	kind        chaos.Kind
	busy, quiet int
}{
	{powerLoss, 50, 0},
	{chaos.Kill, 20, 10},
	{chaos.Isolate, 70, 70},
	{"clog", 5, 70},
	{"divide", 10, 20},
	{"skew", 45, 15},
	{"slow-disk", 30, 10},
	{chaos.Clock, 40, 0},
	{loseRegion, 40, 0},
	{chaos.MovePrimary, 25, 0},
	{"converge", 25, 0},
}

// generateFaults returns a schedule with the given kinds of fault or, if kinds is nil, with a few random ones.
//
// The faults come in bursts. Those of a burst strike one Region within a second or two, in any order. The Region
// then gets time to serve requests, which can show the damage.
func (t *Trial) generateFaults(r *rand.Rand, kinds []chaos.Kind) (schedule chaos.Schedule) {
	if kinds == nil && r.IntN(3) > 0 {
		schedule = t.shortStalls(r)
	}
	samples := t.sampleFaults()
	if kinds == nil {
		kinds = t.chooseKinds(r, samples)
	}
	kinds = slices.DeleteFunc(slices.Clone(kinds), func(k chaos.Kind) bool { return samples[k] == nil })
	end := time.Duration(t.For) - faultMargin
	if t.Aim == SnapshotInRotation {
		schedule = append(schedule, t.outageInRotation()...)
	}
	largestBurst := pick(r, 2, 3, 4, 5)
	if t.isQuiet() {
		largestBurst = pick(r, 1, 1, 2, 3)
	}
	for at := faultMargin; at < end-faultMargin && len(kinds) > 0; {
		region := pick(r, t.Regions...)
		over := at
		for range 1 + r.IntN(largestBurst) {
			f := pickIn(r, samples[pick(r, kinds...)], region)
			f.At = at + upTo(r, pick(r, 50*time.Millisecond, time.Second, time.Second))
			f.For = min(min(f.For, longestFault)/pick[time.Duration](r, 1, 1, 1, 2, 10), end-f.At)
			over = max(over, f.At+min(f.For, longestFault/2))
			if slices.Contains(longLivedKinds, f.Kind) && r.IntN(8) == 0 {
				f.For = end - f.At
			}
			if f.Kind == chaos.Clock && r.IntN(4) > 0 { // far enough for deletions and automatic rotations
				f.By = time.Duration(7+r.IntN(394)) * day
			}
			schedule = append(schedule, f)
		}
		at = over + 200*time.Millisecond + upTo(r, 2*time.Second)
	}
	slices.SortStableFunc(schedule, byStart)
	return schedule
}

func byStart(a, b chaos.Fault) int { return cmp.Compare(a.At, b.At) }

// sampleFaults returns random faults of each kind that suits the trial's cluster.
func (t *Trial) sampleFaults() map[chaos.Kind]chaos.Schedule {
	shape := chaos.Shape{Regions: t.Regions, Nodes: t.Nodes, Shared: true}
	samples := map[chaos.Kind]chaos.Schedule{}
	for _, f := range chaos.GenerateFaults(t.Seed, shape, time.Hour, chaos.Kinds(true)) {
		samples[f.Kind] = append(samples[f.Kind], f)
	}
	return samples
}

// chooseKinds returns a few kinds of fault.
func (t *Trial) chooseKinds(r *rand.Rand, samples map[chaos.Kind]chaos.Schedule) (kinds []chaos.Kind) {
	others := pick(r, 0, 1)
	if !t.isQuiet() {
		others += pick(r, 1, 2)
		if r.IntN(4) == 0 {
			kinds = t.chooseSituation(r)
		}
	}
	for _, likely := range likelyKinds {
		percent := likely.busy
		if t.isQuiet() {
			percent = likely.quiet
		}
		if r.IntN(100) < percent {
			kinds = append(kinds, likely.kind)
		}
	}
	suitable := slices.Sorted(maps.Keys(samples))
	for range others {
		kinds = append(kinds, pick(r, suitable...))
	}
	return kinds
}

// isQuiet reports whether the trial has few writers; see chaos.Options.ExtraClients.
func (t *Trial) isQuiet() bool { return t.Clients == 1 }

// pickIn returns a random fault, if possible one whose first target is in the Region.
func pickIn(r *rand.Rand, faults chaos.Schedule, region string) chaos.Fault {
	inRegion := slices.DeleteFunc(slices.Clone(faults), func(f chaos.Fault) bool {
		return len(f.Places) == 0 || !strings.HasPrefix(f.Places[0], region)
	})
	if len(inRegion) == 0 {
		return pick(r, faults...)
	}
	return pick(r, inRegion...)
}

// upTo returns a random number of whole milliseconds below limit.
func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(limit.Milliseconds())) * time.Millisecond
}

// shortStalls returns faults that starve every node a little throughout the load. Without them, a goroutine runs until
// it blocks, so most races cannot happen.
func (t *Trial) shortStalls(r *rand.Rand) (schedule chaos.Schedule) {
	longest := time.Duration(milliseconds(pick(r, 5, 20, 50)))
	for _, region := range t.Regions {
		f := chaos.Fault{Kind: starve, Places: []string{region}, By: longest, For: time.Duration(t.For)}
		schedule = append(schedule, f)
	}
	return schedule
}
