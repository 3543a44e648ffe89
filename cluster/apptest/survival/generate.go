package survival

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// MaxFor is the longest period of faults.
const MaxFor = 24 * time.Hour

const (
	// recoveryTime is how long a Region serves before another one is impaired.
	recoveryTime = 5 * time.Second
	// restartTime is the time that a schedule allows killed nodes to become ready.
	restartTime = time.Second
	// margin is the time without faults at the start and the end of a schedule.
	margin = 500 * time.Millisecond
	// minOutage outlasts the one-second timeout of an impatient client.
	minOutage = 1200 * time.Millisecond
	// phaseLength is how long the faults stay in one Region.
	phaseLength = 15 * time.Second
	// killedNodes is the form of an outage that no fault rule injects.
	killedNodes = "kill"
)

// survivableKinds are the kinds of fault that a correct AWS client survives, as a generator uses them.
var survivableKinds = []chaos.Kind{chaos.Kill, chaos.Isolate, chaos.Cut, chaos.Latency, chaos.Throttle, chaos.Error}

// A Plan determines a generated schedule.
type Plan struct {
	Seed          uint64
	For           time.Duration
	Kinds         []chaos.Kind  // nil selects survivableKinds
	SurviveOutage []string      // Regions that go down, without duplicates
	HangLimit     time.Duration // how long an outage waits for a failover; 0 selects a default
	MaxOutage     time.Duration // longest allowed outage of an operation; 0 allows any

	withoutInitial bool // the program's first requests get no faults
}

// hangLimit returns how long an outage waits for a failover. By default, that clearly exceeds MaxOutage.
func (p Plan) hangLimit() time.Duration {
	return cmp.Or(p.HangLimit, max(DefaultHangLimit, min(p.MaxOutage, MaxFor)*3/2))
}

func (p Plan) kinds() []chaos.Kind {
	if p.Kinds == nil {
		return survivableKinds
	}
	return p.Kinds
}

// Generate returns a random fault schedule for testing a program on a cluster of the given shape. home is
// the Region of the program's first request.
//
// The faults that fail most programs come first: the initial faults, and then every form of outage in each
// Region of SurviveOutage, even if that exceeds For. So that the program can always fail over, the Regions are
// impaired one per phase, with a pause between phases. After a phase's outages, faults of nodes, requests and links
// overlap. Every round of phases includes firstRegion, so that even a short run hits the program.
//
// An outage ends early if the program fails over; see [holdOutage]. One that may last for the hang limit is listed
// with that duration, but counts toward For with its shortest.
func (p Plan) Generate(shape chaos.Shape, firstRegion string) chaos.Schedule {
	g := &generator{Plan: p, shape: shape, random: rand.New(rand.NewPCG(p.Seed, 0)), end: p.For - margin}
	g.faults = p.initialFaults(firstRegion)
	at := g.earlyOutages(firstRegion)
	for round := 0; round == 0 || at < g.end; round++ {
		for _, region := range g.round(round, firstRegion) {
			at = g.phase(region, round, at) + recoveryTime
		}
	}
	// If the user selected kinds of fault that phases do not cover, add those from the general generator of
	// package chaos. They can hit any Region at any time.
	otherKinds := slices.DeleteFunc(slices.Clone(p.kinds()), generatedInPhases)
	if len(otherKinds) > 0 {
		g.faults = append(g.faults, chaos.GenerateFaults(p.Seed, shape, p.For, otherKinds)...)
	}
	slices.SortStableFunc(g.faults, func(a, b chaos.Fault) int { return cmp.Compare(a.At, b.At) })
	return g.faults
}

// initialFaults returns the faults for the program's first requests: one is throttled, and the next gets an error.
func (p Plan) initialFaults(firstRegion string) (faults chaos.Schedule) {
	// They may wait for a request throughout the first phase, unless another Region must go down before.
	length := phaseLength
	if slices.ContainsFunc(p.SurviveOutage, func(region string) bool { return region != firstRegion }) {
		length = initialWait
	}
	for _, kind := range []chaos.Kind{chaos.Throttle, chaos.Error} {
		if slices.Contains(p.kinds(), kind) && !p.withoutInitial {
			faults = append(faults, chaos.Fault{
				Kind:     kind,
				Places:   []string{firstRegion},
				For:      min(length, p.For),
				Attempts: rules.AttemptsFair,
				Count:    1,
			})
		}
	}
	return faults
}

// required returns how many faults at the start of a generated schedule must run, even after For: those up to
// the first silence of each Region in SurviveOutage.
func (p Plan) required(s chaos.Schedule) (n int) {
	for _, region := range p.SurviveOutage {
		silence := slices.IndexFunc(s, func(f chaos.Fault) bool { return isSilence(f) && impaired(f) == region })
		n = max(n, silence+1)
	}
	return n
}

// generatedInPhases reports whether the Regions' phases include faults of kind k.
func generatedInPhases(k chaos.Kind) bool {
	return k == chaos.Outage || k == chaos.LostResponse || slices.Contains(survivableKinds, k)
}

type generator struct {
	Plan
	shape  chaos.Shape
	random *rand.Rand
	end    time.Duration // of the last fault
	faults chaos.Schedule
}

// earlyOutages takes each Region of SurviveOutage but one down once, and leaves the remaining one to take the
// first phase. A command that exits early has then met an outage of each. It returns the start of the first phase.
func (g *generator) earlyOutages(home string) time.Duration {
	at := margin
	regions := slices.Clone(g.SurviveOutage)
	slices.SortStableFunc(regions, func(a, b string) int { return compareBools(b == home, a == home) })
	last := max(len(regions)-1, 0)
	for _, region := range regions[:last] {
		at = g.hold(outage(region, rules.ModeFail), at) + recoveryTime
	}
	g.SurviveOutage = slices.Concat(regions[last:], regions[:last])
	return at
}

// round returns the Regions that have a phase in round n.
func (g *generator) round(n int, firstRegion string) []string {
	regions := slices.Clone(g.SurviveOutage)
	if !slices.Contains(regions, firstRegion) {
		regions = append(regions, firstRegion)
	}
	rest := slices.DeleteFunc(slices.Clone(g.shape.Regions), func(r string) bool { return slices.Contains(regions, r) })
	if len(rest) > 0 {
		regions = append(regions, rest[n%len(rest)])
	}
	return regions
}

// phase adds the faults of one Region, and returns the time at which they have ended.
func (g *generator) phase(region string, round int, at time.Duration) time.Duration {
	mustSurvive := slices.Contains(g.SurviveOutage, region)
	end := min(at+phaseLength, g.end)
	if mustSurvive || slices.Contains(g.Kinds, chaos.Outage) {
		// Silence comes last, because it may block the program for long.
		forms := []string{rules.ModeFail, rules.ModeRefuse, killedNodes, rules.ModeHang}
		g.random.Shuffle(len(forms)-1, func(i, j int) { forms[i], forms[j] = forms[j], forms[i] })
		for _, form := range forms {
			f := outage(region, form)
			if !mustSurvive && round == 0 && !isSilence(f) { // the program may outlast these with retries
				at = g.sequence([]chaos.Fault{f}, at, end)
			} else if end-at >= minOutage || (mustSurvive && round == 0) {
				at = g.hold(f, at) + g.pause()
				end += g.uncounted()
			}
		}
	}
	g.repeat(g.nodeFaults, region, at, end)
	g.repeat(g.requestFaults, region, at, end)
	g.repeat(g.linkFaults, region, at+g.between(0, 2*time.Second), end)
	return max(at, end)
}

// hold adds an outage that may last for the hang limit, and returns the time by which it should be undone.
func (g *generator) hold(f chaos.Fault, at time.Duration) time.Duration {
	f.At, f.For = at, g.hangLimit()
	g.faults = append(g.faults, f)
	g.end += g.uncounted()
	return plannedEnd(f)
}

// uncounted returns the part of such an outage that does not count toward For.
func (g *generator) uncounted() time.Duration { return max(g.hangLimit()-minOutage, 0) }

// plannedEnd returns the time by which a fault should be undone.
func plannedEnd(f chaos.Fault) time.Duration {
	if f.Kind == chaos.Kill {
		return f.At + f.For + restartTime
	}
	return f.At + f.For
}

// pause returns the time between two faults of a sequence.
func (g *generator) pause() time.Duration {
	return g.between(300*time.Millisecond, 800*time.Millisecond)
}

func outage(region, form string) chaos.Fault {
	if form == killedNodes {
		return chaos.Fault{Kind: chaos.Kill, Places: []string{region}}
	}
	return chaos.Fault{Kind: chaos.Outage, Places: []string{region}, Mode: form}
}

// repeat fills the time between at and end with sequences of the selected kinds of faults.
func (g *generator) repeat(faults func(region string) []chaos.Fault, region string, at, end time.Duration) {
	for {
		selected := slices.DeleteFunc(faults(region), func(f chaos.Fault) bool {
			return !slices.Contains(g.kinds(), f.Kind)
		})
		next := g.sequence(selected, at, end)
		if next == at {
			return
		}
		at = next
	}
}

// sequence adds those of the faults that fit before end, one after the other and in random order. It
// returns the time for the next fault.
func (g *generator) sequence(faults []chaos.Fault, at, end time.Duration) time.Duration {
	for _, i := range g.random.Perm(len(faults)) {
		f := faults[i]
		f.At = at
		room := end - plannedEnd(f)
		f.For = min(g.between(1500*time.Millisecond, 2500*time.Millisecond), room)
		if f.For < minOutage {
			continue
		}
		g.faults = append(g.faults, f)
		at = plannedEnd(f) + g.pause()
	}
	return at
}

// nodeFaults returns faults that leave the Region a quorum.
func (g *generator) nodeFaults(region string) []chaos.Fault {
	if g.shape.Nodes < 3 {
		return nil
	}
	return []chaos.Fault{
		{Kind: chaos.Kill, Places: []string{region + "/leader"}},
		{Kind: chaos.Isolate, Places: []string{region + "/leader"}},
		{Kind: chaos.Kill, Places: []string{region + "/" + strconv.Itoa(1+g.random.IntN(g.shape.Nodes))}},
	}
}

func (g *generator) requestFaults(region string) []chaos.Fault {
	share := func() float64 { return float64(2+g.random.IntN(4)) / 10 }
	places := []string{region}
	return []chaos.Fault{
		{Kind: chaos.Latency, Places: places, By: g.between(50*time.Millisecond, 300*time.Millisecond)},
		{Kind: chaos.Throttle, Places: places, P: share(), Attempts: rules.AttemptsFair},
		{Kind: chaos.Error, Places: places, P: share(), Attempts: rules.AttemptsFair},
		{Kind: chaos.LostResponse, Places: places, P: share(), Attempts: rules.AttemptsFair},
	}
}

func (g *generator) linkFaults(region string) (faults []chaos.Fault) {
	for _, peer := range g.shape.Regions {
		if peer != region {
			faults = append(faults, chaos.Fault{Kind: chaos.Cut, Places: []string{region, peer}})
		}
	}
	return faults
}

// between returns a random duration in steps of 10 ms.
func (g *generator) between(least, most time.Duration) time.Duration {
	const step = 10 * time.Millisecond
	return least + step*time.Duration(g.random.Int64N(int64((most-least)/step)+1))
}
