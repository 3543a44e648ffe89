package chaos

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// Shape describes the cluster topology for which a fault schedule is generated.
type Shape struct {
	Regions []string
	Nodes   int // nodes per Region
	// Machines is true if nodes run on separate machines. Such machines re-create a lost node
	// automatically, and a removed node would return on a different machine, so schedules omit
	// membership faults.
	Machines bool
	// Shared is true if all nodes run in one process, where a single node cannot be paused.
	Shared bool `json:",omitempty"`
}

// Each client and each sequence of faults (lane) has its own random stream, derived from the seed.
const (
	streamNodes = iota
	streamLinks
	streamClients
)

func newRand(seed uint64, stream int) *rand.Rand { return rand.New(rand.NewPCG(seed, uint64(stream))) }

// quietMargin is the fault-free period at the start and end of the load.
const quietMargin = 1500 * time.Millisecond

// GenerateSchedule returns a random fault schedule for a load of the given length. It merges two
// sequences (lanes) of consecutive faults: node faults, so that at most one Region loses nodes at a
// time, and faults on links between Regions. Each lane uses all its generators, in shuffled order,
// before repeating any.
func GenerateSchedule(seed uint64, s Shape, length time.Duration) Schedule {
	nodes := lane{r: newRand(seed, streamNodes), shape: s, generators: nodeFaults(s)}
	links := lane{r: newRand(seed, streamLinks), shape: s, generators: linkFaults(s)}
	all := append(nodes.generate(length), links.generate(length)...)
	slices.SortStableFunc(all, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return all
}

// A faultGenerator returns a fault with random parameters.
type faultGenerator func(l *lane) Fault

// A lane generates a sequence of faults that do not overlap.
type lane struct {
	r          *rand.Rand
	shape      Shape
	generators []faultGenerator
}

// generate returns consecutive faults, separated by random gaps, that fit within length.
func (l *lane) generate(length time.Duration) (s Schedule) {
	at := quietMargin + l.between(0, 1000)
	for len(l.generators) > 0 {
		for _, i := range l.r.Perm(len(l.generators)) {
			f := l.generators[i](l)
			f.At = at
			needs := cmp.Or(f.For, expectedDuration(f.Kind))
			if at+needs > length-quietMargin {
				return s
			}
			s = append(s, f)
			at += needs + l.between(600, 2600)
		}
	}
	return s
}

// expectedDuration estimates the duration of a fault that has no For value, such as a rolling
// restart.
func expectedDuration(k Kind) time.Duration {
	switch k {
	case Roll, Replace:
		return 8 * time.Second
	}
	return time.Second
}

// between returns a random duration from least to most milliseconds, in steps of 10 ms.
func (l *lane) between(least, most int) time.Duration {
	return time.Duration(least+10*l.r.IntN((most-least)/10+1)) * time.Millisecond
}

func (l *lane) region() string { return l.shape.Regions[l.r.IntN(len(l.shape.Regions))] }

func (l *lane) pair() []string {
	p := l.r.Perm(len(l.shape.Regions))
	return []string{l.shape.Regions[p[0]], l.shape.Regions[p[1]]}
}

// node picks a random Region and returns its leader half of the time, and otherwise a random node.
// If the nodes' numbers are unknown, because a Region's first node was removed, it returns the leader.
func (l *lane) node() string {
	if l.shape.Nodes == 0 || l.r.IntN(2) == 0 {
		return l.region() + "/leader"
	}
	return l.region() + "/" + strconv.Itoa(1+l.r.IntN(l.shape.Nodes))
}

// lasting returns a generator of faults of kind k that last from least to most milliseconds.
func lasting(k Kind, least, most int, places func(*lane) []string) faultGenerator {
	return func(l *lane) Fault {
		return Fault{Kind: k, Places: places(l), For: l.between(least, most)}
	}
}

// nodeFaults returns the generators of faults that affect nodes within one Region.
func nodeFaults(s Shape) []faultGenerator {
	one := func(l *lane) []string { return []string{l.node()} }
	whole := func(l *lane) []string { return []string{l.region()} }
	pause := Pause
	if s.Shared {
		pause = Kill
	}
	generators := []faultGenerator{
		lasting(Kill, 500, 5000, one),
		lasting(pause, 500, 6000, one),
		lasting(Kill, 500, 5000, whole),
		func(l *lane) Fault { return Fault{Kind: Clock, By: time.Duration(1+l.r.IntN(72)) * time.Hour} },
	}
	if s.Nodes < 3 {
		return generators
	}
	leader := func(l *lane) []string { return []string{l.region() + "/leader"} }
	toRegion := func(l *lane) []string { r := l.region(); return []string{r + "/leader", r} }
	fromRegion := func(l *lane) []string { r := l.region(); return []string{r, r + "/leader"} }
	generators = append(
		generators,
		lasting(Isolate, 1000, 8000, leader),
		lasting(Isolate, 1000, 8000, one),
		lasting(OneWay, 1000, 6000, toRegion),
		lasting(OneWay, 1000, 6000, fromRegion),
		lasting(Flap, 2000, 6000, toRegion),
		lasting(Cut, 1000, 6000, func(l *lane) []string { // partial partition: the third node still reaches both
			r, p := l.region(), l.r.Perm(l.shape.Nodes)
			return []string{r + "/" + strconv.Itoa(1+p[0]), r + "/" + strconv.Itoa(1+p[1])}
		}),
		lasting(Kill, 500, 4000, func(l *lane) []string { return []string{l.region() + "/majority"} }),
		lasting(pause, 500, 4000, func(l *lane) []string { return []string{l.region() + "/majority"} }),
		func(l *lane) Fault {
			r := l.region()
			return Fault{Kind: Delay, Places: []string{r + "/leader", r}, By: l.between(10, 150), For: l.between(1000, 5000)}
		},
		func(l *lane) Fault { return Fault{Kind: Roll, Places: []string{l.region()}} },
	)
	if s.Machines {
		return generators
	}
	return append(
		generators,
		func(l *lane) Fault { return Fault{Kind: Replace, Places: []string{l.node()}} },
		lasting(Add, 1000, 5000, whole),
		lasting(Remove, 1000, 5000, one),
	)
}

// linkFaults returns the generators of faults that affect links between Regions.
func linkFaults(s Shape) []faultGenerator {
	if len(s.Regions) < 2 {
		return nil
	}
	pair := func(l *lane) []string { return l.pair() }
	probabilistic := func(k Kind) faultGenerator {
		return func(l *lane) Fault {
			return Fault{Kind: k, Places: l.pair(), P: float64(1+l.r.IntN(9)) / 10, For: l.between(1000, 6000)}
		}
	}
	return []faultGenerator{
		lasting(Cut, 1000, 8000, pair), // partial partition if there is a third Region
		lasting(OneWay, 1000, 8000, pair),
		lasting(Flap, 2000, 8000, pair),
		lasting(Isolate, 1000, 8000, func(l *lane) []string { return []string{l.region()} }), // isolate a whole Region
		lasting(Swizzle, 3000, 8000, func(*lane) []string { return nil }),
		lasting(WipeBroker, 200, 1000, func(*lane) []string { return nil }),
		probabilistic(Drop),
		probabilistic(Duplicate),
		func(l *lane) Fault {
			return Fault{Kind: Delay, Places: l.pair(), By: l.between(50, 2000), For: l.between(1000, 6000)}
		},
	}
}
