package survival

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
)

// MaxFor is the longest period of faults.
const MaxFor = 24 * time.Hour

const (
	// recovery is how long a Region serves before another one is impaired.
	recovery = 5 * time.Second
	// restartTime is the time that a schedule allows killed nodes to become ready.
	restartTime = time.Second
	// margin is the time without faults at the start and the end of a schedule.
	margin = 500 * time.Millisecond
	// minOutage outlasts the one-second timeout of an impatient client.
	minOutage = 1200 * time.Millisecond
	// turnLength is how long the faults stay in one Region.
	turnLength = 15 * time.Second
	// killedNodes is the form of an outage that no fault rule injects.
	killedNodes = "kill"
)

// fairKinds are the kinds of fault that a correct AWS client survives, as a generator uses them.
var fairKinds = []chaos.Kind{chaos.Kill, chaos.Isolate, chaos.Cut, chaos.Latency, chaos.Throttle, chaos.Error}

// outageStretch multiplies the length of outages in each round. The first are short, so that a short run
// sees every form. Later ones outlast an SDK's retries, and so need a failover.
var outageStretch = []time.Duration{1, 8}

// A Plan determines a generated schedule.
type Plan struct {
	Seed          uint64
	For           time.Duration
	Kinds         []chaos.Kind // nil selects the fair ones
	SurviveOutage []string     // Regions that go down, without duplicates
}

// MinLength returns the least For in which each Region of SurviveOutage can go down.
func (p Plan) MinLength() time.Duration {
	n := time.Duration(len(p.SurviveOutage))
	if n == 0 {
		return 0
	}
	return 2*margin + n*minOutage + (n-1)*recovery
}

// Generate returns a random fault schedule for testing a program on a cluster of the given shape. home is
// the Region of the program's first request.
//
// So that the program can always fail over, the Regions take turns at being impaired, with a pause between
// turns. Within a turn, faults of nodes, requests and links overlap. Every round of turns includes home and
// the Regions whose outage the user asked to test, so that even a short run hits the program.
func (p Plan) Generate(shape chaos.Shape, home string) chaos.Schedule {
	g := &generator{Plan: p, shape: shape, random: rand.New(rand.NewPCG(p.Seed, 0)), end: p.For - margin}
	if g.Kinds == nil {
		g.Kinds = fairKinds // those that a correct AWS client survives
	}
	at := g.firstOutages() // if several Regions must go down, each first does so briefly
	for round := 0; at < g.end; round++ {
		for _, region := range g.round(round, home) {
			stretch := g.stretchOf(region, round) // a factor for the length of the turn and of its outages
			end := min(at+stretch*turnLength, g.end)
			g.turn(region, at, end, stretch) // adds the turn's faults to g.faults
			at = end + recovery
		}
	}
	// If the user selected kinds of fault that turns do not cover, add those from the general generator of
	// package chaos. They can hit any Region at any time.
	otherKinds := slices.DeleteFunc(slices.Clone(g.Kinds), generatedInTurns)
	if len(otherKinds) > 0 {
		g.faults = append(g.faults, chaos.GenerateFaults(p.Seed, shape, p.For, otherKinds)...)
	}
	slices.SortStableFunc(g.faults, func(a, b chaos.Fault) int { return cmp.Compare(a.At, b.At) })
	return g.faults
}

// stretchOf returns the factor for the length of a Region's turn, and of its outages, in the given round. Outages
// are short in the first round. Later ones outlast an SDK's retries, and so force a failover.
func (g *generator) stretchOf(region string, round int) time.Duration {
	if !g.goesDown(region) {
		return 1
	}
	return outageStretch[min(round, len(outageStretch)-1)]
}

// generatedInTurns reports whether the Regions' turns include faults of kind k.
func generatedInTurns(k chaos.Kind) bool {
	return k == chaos.Outage || k == chaos.LostResponse || slices.Contains(fairKinds, k)
}

type generator struct {
	Plan
	shape  chaos.Shape
	random *rand.Rand
	end    time.Duration // of the last fault
	faults chaos.Schedule
}

// firstOutages takes each of several Regions down once, because a whole turn for each might not fit.
// It returns the start of the first turn.
func (g *generator) firstOutages() time.Duration {
	at := margin
	if len(g.SurviveOutage) < 2 {
		return at
	}
	spare := (g.For - g.MinLength()) / time.Duration(len(g.SurviveOutage))
	length := minOutage + min(max(spare, 0), time.Second).Truncate(10*time.Millisecond)
	for _, region := range g.SurviveOutage {
		modes := []string{rules.ModeFail, rules.ModeRefuse, rules.ModeHang} // they end on time
		f := outage(region, modes[g.random.IntN(len(modes))])
		f.At, f.For = at, length
		g.faults = append(g.faults, f)
		at += length + recovery
	}
	return at
}

// round returns the Regions that take a turn in round n.
func (g *generator) round(n int, home string) []string {
	regions := slices.Clone(g.SurviveOutage)
	if !slices.Contains(regions, home) {
		regions = append(regions, home)
	}
	rest := slices.DeleteFunc(slices.Clone(g.shape.Regions), func(r string) bool { return slices.Contains(regions, r) })
	if len(rest) > 0 {
		regions = append(regions, rest[n%len(rest)])
	}
	return regions
}

func (g *generator) goesDown(region string) bool {
	return slices.Contains(g.SurviveOutage, region) || slices.Contains(g.Kinds, chaos.Outage)
}

// turn adds the faults of one Region between two times.
func (g *generator) turn(region string, from, to, stretch time.Duration) {
	at := from
	if g.goesDown(region) {
		var outages []chaos.Fault
		for _, form := range []string{rules.ModeFail, rules.ModeRefuse, rules.ModeHang, killedNodes} {
			outages = append(outages, outage(region, form))
		}
		at = g.sequence(outages, at, to, stretch)
	}
	g.repeat(g.nodeFaults, region, at, to)
	g.repeat(g.requestFaults, region, from, to)
	g.repeat(g.linkFaults, region, from+g.between(0, 2*time.Second), to)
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
			return !slices.Contains(g.Kinds, f.Kind)
		})
		next := g.sequence(selected, at, end, 1)
		if next == at {
			return
		}
		at = next
	}
}

// sequence adds those of the faults that fit before end, one after the other and in random order. It
// returns the time for the next fault.
func (g *generator) sequence(faults []chaos.Fault, at, end, stretch time.Duration) time.Duration {
	for _, i := range g.random.Perm(len(faults)) {
		f := faults[i]
		var undo time.Duration
		if f.Kind == chaos.Kill {
			undo = restartTime
		}
		f.At = at
		f.For = min(stretch*g.between(1500*time.Millisecond, 2500*time.Millisecond), end-at-undo)
		if f.For < minOutage {
			continue
		}
		g.faults = append(g.faults, f)
		at += f.For + undo + g.between(300*time.Millisecond, 800*time.Millisecond)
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
	// Only a share of the requests fails, since SDKs limit their retries with a token bucket.
	share := func() float64 { return float64(2+g.random.IntN(4)) / 10 }
	places := []string{region}
	return []chaos.Fault{
		{Kind: chaos.Latency, Places: places, By: g.between(50*time.Millisecond, 300*time.Millisecond)},
		{Kind: chaos.Throttle, Places: places, P: share(), Attempts: rules.AttemptsFirst},
		{Kind: chaos.Error, Places: places, P: share(), Attempts: rules.AttemptsFirst},
		{Kind: chaos.LostResponse, Places: places, P: share(), Attempts: rules.AttemptsFirst},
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
