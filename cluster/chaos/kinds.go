package chaos

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/keyengine/typo"
	"github.com/meridian-kms/meridian/region/fault"
)

// Kind identifies a type of injected fault.
type Kind string

// Fault kinds. A fault's target is a Region, a node (us-east-1/2), the Raft leader
// (us-east-1/leader), or the leader plus enough followers to form a majority (us-east-1/majority).
const (
	Kill       Kind = "kill"
	Pause      Kind = "pause"
	Cut        Kind = "cut"
	OneWay     Kind = "one-way"
	Flap       Kind = "flap"
	Isolate    Kind = "isolate"
	Swizzle    Kind = "swizzle"
	Delay      Kind = "delay"
	Drop       Kind = "drop"
	Duplicate  Kind = "duplicate"
	WipeBroker Kind = "wipe-broker"
	Clock      Kind = "clock"
	Roll       Kind = "roll"
	Replace    Kind = "replace"
	Add        Kind = "add"
	Remove     Kind = "remove"

	Outage       Kind = "outage"
	Latency      Kind = "latency"
	Throttle     Kind = "throttle"
	Error        Kind = "error"
	LostResponse Kind = "lost-response"
	Lag          Kind = "lag"
	Rotate       Kind = "rotate"
	MovePrimary  Kind = "move-primary"
)

// The kinds of simulated fault to which other code of this package refers.
const (
	hungDisk   Kind = "hung-disk"
	corrupt    Kind = "corrupt"
	skew       Kind = "skew"
	clog       Kind = "clog"
	loseRegion Kind = "lose-region"
	converge   Kind = "converge"
)

// A kindSpec declares a kind of fault. Parsing, validation, injection, generation, the report and the
// manual's table derive from it, and the other interfaces are tested against it.
type kindSpec struct {
	kind    Kind
	aliases []string // other names that schedules and --faults accept
	effect  string   // for the manual and the report

	places    int        // the number of targets
	targets   targetForm // what each may be
	arguments []argument
	lasts     bool // takes a duration, after which it is undone

	stops     bool // the target's nodes stop serving, so a Region can lose its quorum
	exclusive bool // waits for other such faults in the target's Region, as any fault on a single node does
	degrades  bool // the nodes keep running, so the fault waits only for others of its kind in the Region
	simulated bool // needs [Options.Hardware]

	// A generated schedule has a simulated fault only if the cluster has this many Regions, and nodes in each.
	minRegions, minNodes int

	// Where else the fault is available, apart from schedules. TestOtherInterfacesMatch checks these.
	command string // of the CLI, with any flag that selects the fault
	route   string // of the control API
	step    bool   // in scenarios

	// inject injects the fault into the resolved targets and undoes it.
	inject func(inj *injector, f Fault, places []string) error
	// generate is set for the kinds that [GenerateSchedule] omits and [GenerateFaults] can select.
	generate faultGenerator
}

// A targetForm is a set of ways to name a fault's target.
type targetForm int

const (
	aRegion targetForm = 1 << iota
	aNode              // by number, or the leader
	aMajority

	aPlace    = aRegion | aNode
	anyTarget = aPlace | aMajority
)

// kindTable caches newKindSpecs. It cannot be a variable's initializer, because the injectors refer to the table.
var kindTable struct {
	once  sync.Once
	specs []kindSpec
}

// kindSpecs returns the table of faults, which the caller must not modify.
func kindSpecs() []kindSpec {
	kindTable.once.Do(func() { kindTable.specs = newKindSpecs() })
	return kindTable.specs
}

// newKindSpecs builds the table of faults, from which schedules are parsed, validated and injected.
//
// The fields of an entry are:
//
//   - places, targets, arguments: the number of targets, the forms that they may have, and further arguments.
//   - lasts: the fault takes a duration, after which it is undone.
//   - stops: it takes nodes down.
//   - exclusive: it waits for other exclusive faults in its Region.
//   - degrades: it overlaps with those.
//   - simulated: it needs simulated machines.
//   - command, route, step: its equivalents in the CLI and the control API, and whether scenario files have one.
//   - generate: makes a random fault, for the kinds that default schedules omit. The numbers in lasting are the
//     range of its duration, and those in withAmount the range of its delay, both in milliseconds.
func newKindSpecs() []kindSpec {
	latency := durationArgument("by", "delay", time.Nanosecond, fault.MaxLatency)
	probability := probabilityArgument(requiredProbability)
	// These arguments limit a fault to a share of the requests, and say whether it affects their retries.
	someRequests := []argument{probabilityArgument(optionalProbability), attemptsArgument(), countArgument()}
	return []kindSpec{{
		kind: Kill, places: 1, targets: anyTarget, lasts: true, stops: true, exclusive: true,
		command: "kill", route: "POST /nodes/kill", step: true,
		effect: "Kills nodes with SIGKILL, and then restarts them",
		inject: (*injector).kill,
	}, {
		kind: Pause, places: 1, targets: anyTarget, lasts: true, stops: true, exclusive: true,
		command: "pause", route: "POST /nodes/pause", step: true,
		effect: "Pauses nodes with SIGSTOP",
		inject: (*injector).pause,
	}, {
		kind: Cut, aliases: []string{string(fault.Partition)}, places: 2, targets: aPlace, lasts: true,
		command: "partition", route: "POST /faults", step: true,
		effect: "Partitions the targets",
		inject: networkFault(fault.Rule{Kind: fault.Partition}, (*injector).pair),
	}, {
		kind: OneWay, places: 2, targets: aPlace, lasts: true,
		command: "partition --one-way", route: "POST /faults", step: true,
		effect: "Blocks traffic from the first target to the second",
		inject: networkFault(fault.Rule{Kind: fault.Partition, OneWay: true}, (*injector).pair),
	}, {
		kind: Flap, places: 2, targets: aPlace, lasts: true,
		step:   true,
		effect: "Partitions and heals the targets repeatedly",
		inject: (*injector).flap,
	}, {
		kind: Isolate, places: 1, targets: aPlace, lasts: true,
		step:   true,
		effect: "Partitions the target from all others",
		inject: networkFault(fault.Rule{Kind: fault.Partition}, (*injector).linksOf),
	}, {
		kind: Swizzle, lasts: true,
		effect: "Cuts the links between Regions one at a time, then heals them in another order",
		inject: (*injector).swizzle,
	}, {
		kind: Delay, places: 2, targets: aPlace, arguments: []argument{latency}, lasts: true,
		command: "delay", route: "POST /faults", step: true,
		effect: "Delays messages",
		inject: networkFault(fault.Rule{Kind: fault.Delay}, (*injector).pair),
	}, {
		kind: Drop, places: 2, targets: aPlace, arguments: []argument{probability}, lasts: true,
		command: "drop", route: "POST /faults", step: true,
		effect: "Drops messages; inside a Region, resets connections",
		inject: networkFault(fault.Rule{Kind: fault.Drop}, (*injector).pair),
	}, {
		kind: Duplicate, places: 2, targets: aPlace, arguments: []argument{probability}, lasts: true,
		command: "duplicate", route: "POST /faults", step: true,
		effect: "Duplicates messages; inside a Region, resets connections",
		inject: networkFault(fault.Rule{Kind: fault.Duplicate}, (*injector).pair),
	}, {
		kind: WipeBroker, lasts: true,
		step:   true,
		effect: "Drops all messages between Regions",
		inject: networkFault(fault.Rule{Kind: fault.Drop, P: 1}, (*injector).allLinks),
	}, {
		kind: Clock, arguments: []argument{durationArgument("ahead", "clock jump", time.Second, maxJump)},
		command: "clock advance", route: "POST /clock/advance", step: true,
		effect: "Advances the clock of every Region",
		inject: (*injector).advanceClock,
	}, {
		kind: Roll, places: 1, targets: aRegion, exclusive: true,
		command: "restart --rolling", route: "POST /nodes/restart",
		effect: "Restarts the nodes one at a time",
		inject: (*injector).roll,
	}, {
		kind: Replace, places: 1, targets: aNode, exclusive: true,
		command: "replace",
		effect:  "Destroys the node's disk and replaces the node",
		inject:  (*injector).replace,
	}, {
		kind: Add, places: 1, targets: aRegion, lasts: true, exclusive: true,
		command: "add",
		effect:  "Adds a node, and then removes it",
		inject:  (*injector).resize,
	}, {
		kind: Remove, places: 1, targets: aNode, lasts: true, exclusive: true,
		command: "remove",
		effect:  "Removes the node, and then adds one with its name",
		inject:  (*injector).resize,
	}, {
		kind: Outage, places: 1, targets: aRegion, arguments: []argument{modeArgument()}, lasts: true,
		command: "rule add", route: "POST /rules",
		effect: "Makes the Region unavailable at the gateway",
		inject: ruleFault(rules.Outage), generate: generateOutage,
	}, {
		kind: Latency, places: 1, targets: aRegion, arguments: []argument{latency}, lasts: true,
		command: "rule add", route: "POST /rules",
		effect: "Delays requests",
		inject: ruleFault(rules.Latency), generate: withAmount(lasting(Latency, 1000, 5000, oneRegion), 20, 500),
	}, {
		kind: Throttle, places: 1, targets: aRegion, arguments: someRequests, lasts: true,
		command: "rule add", route: "POST /rules",
		effect: "Responds with `ThrottlingException`",
		inject: ruleFault(rules.Throttle), generate: withProbability(lasting(Throttle, 1000, 4000, oneRegion)),
	}, {
		kind: Error, places: 1, targets: aRegion, arguments: someRequests, lasts: true,
		command: "rule add", route: "POST /rules",
		effect: "Responds with `KMSInternalException`",
		inject: ruleFault(rules.Error), generate: withProbability(lasting(Error, 1000, 4000, oneRegion)),
	}, {
		kind: LostResponse, places: 1, targets: aRegion, arguments: someRequests, lasts: true,
		command: "rule add", route: "POST /rules",
		effect:   "Executes reads and cryptographic requests, then closes the connection",
		inject:   ruleFault(rules.LostResponse),
		generate: withProbability(lasting(LostResponse, 1000, 4000, oneRegion)),
	}, {
		kind: Lag, arguments: []argument{latency}, lasts: true,
		command: "lag set", route: "PUT /lag", step: true,
		effect: "Delays replication between all Regions",
		inject: (*injector).lag, generate: withAmount(lasting(Lag, 2000, 8000, noTarget), 500, 5000),
	}, {
		kind:   Rotate,
		effect: "Rotates every multi-Region key",
		inject: (*injector).rotate, generate: func(*lane) Fault { return Fault{Kind: Rotate} },
	}, {
		kind: MovePrimary, places: 1, targets: aRegion,
		effect:   "Makes every replica in the Region the primary",
		inject:   (*injector).movePrimary,
		generate: func(l *lane) Fault { return Fault{Kind: MovePrimary, Places: oneRegion(l)} },
	}, {
		kind: "power-loss", places: 1, targets: anyTarget, lasts: true, stops: true, exclusive: true, simulated: true,
		effect: "Cuts the power, if possible during a sync. Any part of what was not synced is lost",
		inject: (*injector).hardware, generate: lasting("power-loss", 500, 5000, nodeOrRegion),
	}, {
		kind: "slow-disk", places: 1, targets: anyTarget, lasts: true, degrades: true, simulated: true,
		arguments: []argument{latency},
		effect:    "Delays each write by a random time up to the given one",
		inject:    (*injector).degrade, generate: generateSlowDisk,
	}, {
		kind: hungDisk, places: 1, targets: aNode, lasts: true, exclusive: true, simulated: true, minNodes: 3,
		effect: "Blocks all writes; the node exits after 30 seconds",
		inject: (*injector).hardware, generate: lasting(hungDisk, 1000, 40_000, oneNode),
	}, {
		kind: "full-disk", places: 1, targets: aNode, lasts: true, exclusive: true, simulated: true, minNodes: 3,
		effect: "Fails writes with `ENOSPC`; the node exits",
		inject: (*injector).hardware, generate: lasting("full-disk", 1000, 5000, oneNode),
	}, {
		kind: "failing-disk", places: 1, targets: aNode, lasts: true, exclusive: true, simulated: true, minNodes: 3,
		arguments: []argument{probabilityArgument(optionalProbability)},
		effect:    "Fails reads, writes and syncs with `EIO`; the node exits",
		inject:    (*injector).hardware, generate: generateFailingDisk,
	}, {
		kind: corrupt, places: 1, targets: aNode, exclusive: true, simulated: true, minNodes: 3,
		arguments: []argument{fileArgument()},
		effect:    "Kills the node, damages a file and restarts it. Five seconds later, replaces it",
		inject:    (*injector).corrupt, generate: generateCorruption,
	}, {
		kind: skew, places: 1, targets: aNode, lasts: true, degrades: true, simulated: true, minNodes: 3,
		arguments: []argument{durationArgument("by", "clock skew", -maxJump, maxJump)},
		effect:    "Makes the node's wall clock jump ahead or, with a negative duration, back",
		inject:    (*injector).degrade, generate: generateSkew,
	}, {
		kind: "starve", places: 1, targets: anyTarget, lasts: true, degrades: true, simulated: true,
		arguments: []argument{latency},
		effect:    "Often stalls a goroutine, and sometimes the whole node, for a random time up to the given one",
		inject:    (*injector).degrade, generate: generateStarvation,
	}, {
		kind: clog, places: 1, targets: aNode, lasts: true, simulated: true, minNodes: 3,
		effect: "Makes the delay to or from the node grow steadily and then shrink, and stalls the other direction",
		inject: (*injector).clog, generate: lasting(clog, 5000, 8000, oneNode),
	}, {
		kind: "divide", places: 1, targets: aNode, lasts: true, simulated: true, minNodes: 3,
		effect:   "Partitions the node and one other, such as a read replica, from the rest of their Region",
		inject:   networkFault(fault.Rule{Kind: fault.Partition}, (*injector).linksOfPair),
		generate: lasting("divide", 1000, 8000, oneNode),
	}, {
		kind: "reelect", places: 1, targets: aRegion, stops: true, exclusive: true, simulated: true, minNodes: 3,
		effect:   "Partitions the nodes until the leader has stepped down and won a later election",
		inject:   (*injector).reelect,
		generate: func(l *lane) Fault { return Fault{Kind: "reelect", Places: oneRegion(l)} },
	}, {
		kind: loseRegion, places: 1, targets: aRegion, lasts: true, stops: true, exclusive: true, simulated: true,
		minRegions: 2,
		arguments:  []argument{lossModeArgument()},
		effect:     "Kills or cuts off the Region, takes over its keys or recovers it, and brings it back",
		inject:     (*injector).loseRegion, generate: generateRegionLoss,
	}, {
		kind: converge, simulated: true, minRegions: 2,
		effect: "Ends the active faults, and delays the later ones until the Regions have converged under load",
		inject: (*injector).converge, generate: func(*lane) Fault { return Fault{Kind: converge} },
	}}
}

// specOf returns the kind of fault with the given name or alias.
func specOf(name Kind) (kindSpec, error) {
	var names []string
	for _, s := range kindSpecs() {
		if s.kind == name || slices.Contains(s.aliases, string(name)) {
			return s, nil
		}
		names = append(names, string(s.kind))
	}
	slices.Sort(names)
	return kindSpec{}, fmt.Errorf("unknown fault %.60q%s; valid faults are %s",
		name, typo.Hint(string(name), names), strings.Join(names, ", "))
}

// spec returns the declaration of the fault's kind, which is empty if the kind is unknown.
func (f Fault) spec() kindSpec {
	s, _ := specOf(f.Kind)
	return s
}

// ParseKinds returns the kinds of fault with the given names or aliases. The name "all" stands for
// every kind that a cluster of processes supports.
func ParseKinds(names []string) ([]Kind, error) {
	var kinds []Kind
	for _, name := range names {
		if name == "all" {
			kinds = append(kinds, Kinds(false)...)
			continue
		}
		s, err := specOf(Kind(strings.TrimSpace(name)))
		if err != nil {
			return nil, err
		}
		kinds = append(kinds, s.kind)
	}
	return kinds, nil
}

// Kinds returns the kinds of fault that a cluster of processes supports, or those of a simulated one.
func Kinds(simulated bool) []Kind {
	var kinds []Kind
	for _, s := range kindSpecs() {
		if (simulated && s.kind != Pause) || (!simulated && !s.simulated) {
			kinds = append(kinds, s.kind)
		}
	}
	return kinds
}

// effect describes the kind in plain text.
func (k Kind) effect() string { return strings.ReplaceAll(Fault{Kind: k}.spec().effect, "`", "") }
