package faultspec

import (
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const (
	maxTargets = 100
	maxJump    = 400 * 24 * time.Hour // of a clock
)

// The targets that kinds of fault take.
var (
	link        = Targets{"A B", 2, 2, Region | Node}
	oneRegion   = Targets{"REGION", 1, 1, Region}
	oneNode     = Targets{"NODE", 1, 1, Node}
	nodeSet     = Targets{"NODES", 1, 1, AnyForm}
	nodeSets    = Targets{"NODES...", 1, maxTargets, AnyForm}
	ruleRegions = Targets{"", 0, maxTargets, Region} // given with --region
)

// The parameters that several kinds of fault take.
var (
	oneWay  = Param{Name: "one-way", Type: Switch, unlisted: true, Help: "apply only to traffic from A to B"}
	latency = Param{
		Name: "latency", Type: Duration, Required: true, keyword: "by", positional: true, max: fault.MaxLatency,
		Help: "latency to add (required)",
	}
	probability = Param{
		Name: "probability", Type: Probability, Required: true, keyword: "p", positional: true,
		Help: "probability per message, greater than 0 and at most 1 (required)",
	}
	message = Param{Name: "message", unlisted: true}
)

// ruleParams returns the parameters of an effect, followed by those of every fault rule.
func ruleParams(own ...Param) []Param {
	shared := []Param{
		{Name: "probability", Type: Probability, keyword: "p"},
		{Name: "attempts", keyword: "attempts"},
		{Name: "count", Type: count, keyword: "count"},
		{Name: "region", Type: list},
		{Name: "operation", Type: list},
		{Name: "account"},
		{Name: "caller"},
		{Name: "key"},
		{Name: "skip", Type: integer},
		{Name: "seed", Type: integer},
	}
	for i := range shared {
		shared[i].unlisted = true
	}
	return append(own, shared...)
}

// allClasses stands for every class of delay between Regions.
const allClasses = "all"

func lagClasses() []string {
	names := []string{allClasses}
	for _, class := range slices.Concat(lagprofile.Classes(), lagprofile.LocalClasses()) {
		names = append(names, string(class))
	}
	return names
}

// NodeFiles returns the files that the fault corrupt can damage. The first is the default.
func NodeFiles() []string { return []string{"key-ring", "raft-log", "snapshot", "state"} }

// The modes of the fault lose-region. Each is one way for the operator to recover.
const (
	ModePromote  = "promote"  // force-promote, after which the Region returns with its disks
	ModeFence    = "fence"    // likewise, but fence the Region first
	ModeSplit    = "split"    // force-promote while the Region is only cut off, and still serves clients
	ModeSurvivor = "survivor" // recover-region from the only disk that is left
	ModeBackup   = "backup"   // recover-region from a backup that lacks the last writes
	ModeEmpty    = "empty"    // recover-region without any keys
)

// LossModes returns the modes of the fault lose-region. The first is the default.
func LossModes() []string {
	return []string{ModePromote, ModeFence, ModeSplit, ModeSurvivor, ModeBackup, ModeEmpty}
}

// table declares every kind. The schedule that a seed generates depends on the order of the kinds, and its text on
// the order of their parameters.
var table = []*Spec{{
	Name: "kill", In: everywhere, Targets: nodeSets, Timed: true, Stops: true, Exclusive: true,
	Noun:   "killed node",
	Effect: "Kills nodes with SIGKILL",
}, {
	Name: "pause", In: everywhere, Targets: nodeSets, Timed: true, Stops: true, Exclusive: true,
	Effect: "Pauses nodes with SIGSTOP",
}, {
	Name: "stop", In: Command | Scenario, Targets: nodeSets,
	Effect: "Stops nodes gracefully",
}, {
	Name: "restart", In: Command | Scenario, Targets: nodeSets,
	Effect: "Stops and starts nodes",
}, {
	Name: "start", In: Command | Scenario, Targets: nodeSets,
	Effect: "Starts nodes",
}, {
	Name: "resume", In: Command | Scenario, Targets: nodeSets,
	Effect: "Resumes paused nodes",
}, {
	Name: "cut", Command: "partition", In: everywhere, Targets: link, Timed: true,
	Params:  []Param{oneWay},
	Network: fault.Partition, Symptom: "is partitioned",
	Noun:   "network partition",
	Effect: "Blocks all traffic",
}, {
	Name: "one-way", Command: "partition --one-way", In: everywhere, Targets: link, Timed: true,
	Params:  []Param{oneWay},
	Network: fault.Partition,
	Effect:  "Blocks the connections that the first target opens",
}, {
	Name: "flap", In: Schedule | Scenario, Targets: link, Timed: true,
	Params: []Param{oneWay, {Name: "count", Type: count, Required: true, positional: true, only: Scenario}},
	Effect: "Partitions and heals repeatedly",
	Caveat: "A scenario needs `--count`, the number of 600 ms cycles",
}, {
	Name: "isolate", In: Schedule | Scenario, Targets: Targets{"NODE|REGION", 1, 1, Region | Node}, Timed: true,
	Noun:   "network isolation",
	Effect: "Partitions the target from all others",
}, {
	Name: "swizzle", In: Schedule, Timed: true,
	Effect: "Cuts the links between Regions one at a time, then heals them in another order",
}, {
	Name: "delay", In: everywhere, Targets: link, Timed: true,
	Params: []Param{
		latency,
		{Name: "jitter", Type: Duration, Help: "maximum random deviation from --latency"},
		oneWay,
	},
	Network: fault.Delay, Symptom: "delays messages",
	Effect: "Delays messages",
	Caveat: "The default jitter is half the latency in a schedule, and 0 elsewhere",
}, {
	Name: "drop", In: everywhere, Targets: link, Timed: true,
	Params:  []Param{probability, oneWay},
	Network: fault.Drop, Symptom: "drops messages",
	Effect: "Drops messages; inside a Region, resets connections",
}, {
	Name: "duplicate", In: everywhere, Targets: link, Timed: true,
	Params:  []Param{probability, oneWay},
	Network: fault.Duplicate, Symptom: "duplicates messages",
	Effect: "Duplicates messages; inside a Region, resets connections",
}, {
	Name: "wipe-broker", Aliases: []string{"wipe broker"}, In: Schedule | Scenario, Timed: true,
	Effect: "Drops all messages between Regions",
	Caveat: "A scenario drops only those in flight",
}, {
	Name: "heal", In: Command | Scenario, Targets: Targets{Usage: "[A B]", Max: 2},
	Params: []Param{{Name: "all", Type: Switch, unlisted: true, only: Command}},
	Effect: "Removes network faults",
	Caveat: "Without targets, the command also removes fault rules",
}, {
	Name: "clock", Command: "clock advance", In: everywhere,
	Params: []Param{{
		Name: "by", Type: Duration, Required: true, keyword: "ahead", positional: true, noFlag: true,
		min: time.Second, max: maxJump,
	}},
	Effect: "Advances the clock of every Region",
}, {
	Name: "roll", Command: "restart --rolling", In: Command | Schedule, Exclusive: true,
	Targets: Targets{"[REGION...]", 0, maxTargets, Region},
	Params:  []Param{{Name: "rolling", Type: Switch, unlisted: true}},
	Effect:  "Restarts the nodes one at a time",
}, {
	Name: "replace", In: Command | Schedule, Targets: oneNode, Exclusive: true,
	Params: []Param{{Name: "force", Type: Switch, unlisted: true}},
	Effect: "Replaces the node with an empty one",
	Caveat: "A schedule implies `--force`",
}, {
	Name: "add", In: Command | Schedule, Targets: oneRegion, Timed: true, Exclusive: true,
	Params: []Param{{Name: "read-replica", Type: Switch}},
	Effect: "Adds a node",
}, {
	Name: "remove", In: Command | Schedule, Targets: oneNode, Timed: true, Exclusive: true,
	Params: []Param{{Name: "purge", Type: Switch, unlisted: true}},
	Effect: "Removes the node",
	Caveat: "A schedule implies `--purge`",
}, {
	Name: "outage", Command: "rule add outage", In: Command | Schedule,
	IsRule: true, Targets: ruleRegions, Timed: true,
	Params: ruleParams(Param{Name: "mode", keyword: "mode"}, message),
	Effect: "Makes a Region unavailable at the gateway",
}, {
	Name: "latency", Command: "rule add latency", In: Command | Schedule,
	IsRule: true, Targets: ruleRegions, Timed: true,
	Params: ruleParams(Param{Name: "latency", Required: true, keyword: "by"}), // a duration or a distribution
	Effect: "Delays requests",
}, {
	Name: "throttle", Command: "rule add throttle", In: Command | Schedule,
	IsRule: true, Targets: ruleRegions, Timed: true,
	Params: ruleParams(message),
	Effect: "Responds with `ThrottlingException`",
	Caveat: "A schedule can shorten it to `throttle`, whereas `meridian throttle` sets quotas",
}, {
	Name: "error", Command: "rule add error", In: Command | Schedule,
	IsRule: true, Targets: ruleRegions, Timed: true,
	Params: ruleParams(Param{Name: "error"}, message),
	Effect: "Responds with an API error",
}, {
	Name: "lost-response", Command: "rule add lost-response", In: Command | Schedule,
	IsRule: true, Targets: ruleRegions, Timed: true,
	Params: ruleParams(),
	Effect: "Executes requests, then closes the connection",
	Caveat: "A schedule spares writes, unless `--operation` names them",
}, {
	Name: "stale-read", Command: "rule add stale-read", In: Command,
	Effect: "Responds from an earlier state",
}, {
	Name: "short-page", Command: "rule add short-page", In: Command,
	Effect: "Responds with an empty first page",
}, {
	Name: "eventual-consistency", In: Command,
	Effect: "Makes reads stale at random",
}, {
	Name: "lag", Command: "lag set", In: everywhere, Timed: true,
	Params: []Param{
		{Name: "profile", positional: true, noFlag: true},
		{Name: "latency", Type: Duration, keyword: "by"},
		{Name: "class", choices: lagClasses()},
		{Name: "link", Type: list},
		oneWay,
	},
	Effect: "Delays replication",
	Caveat: "Only the command reads a profile from a file",
}, {
	Name: "sync pause", In: Command | Scenario, Targets: Targets{Usage: "[REGION]", Max: 1},
	Effect: "Pauses replication",
}, {
	Name: "sync resume", In: Command | Scenario, Targets: Targets{Usage: "[REGION]", Max: 1},
	Effect: "Resumes replication",
}, {
	Name: "rotate", In: Schedule, Harmless: true, Unlogged: true,
	Effect: "Rotates every multi-Region key",
	Caveat: "With `--running`, only the built-in load's",
}, {
	Name: "move-primary", In: Schedule, Targets: oneRegion, Harmless: true, Unlogged: true,
	Effect: "Makes every replica in the Region the primary",
	Caveat: "With `--running`, only the built-in load's",
}, {
	Name: "power-loss", In: Simulation, Targets: nodeSet, Timed: true, Stops: true, Exclusive: true, Unlogged: true,
	Effect: "Cuts the power, if possible during a sync. Any part of what was not synced is lost",
}, {
	Name: "slow-disk", In: Simulation, Targets: nodeSet, Timed: true, Degrades: true, Unlogged: true,
	Params: []Param{latency},
	Effect: "Delays each write by a random time up to the given one",
}, {
	Name: "hung-disk", In: Simulation, Targets: oneNode, Timed: true, Exclusive: true, Unlogged: true, MinNodes: 3,
	Effect: "Blocks all writes; the node exits after 30 seconds",
}, {
	Name: "full-disk", In: Simulation, Targets: oneNode, Timed: true, Exclusive: true, Unlogged: true, MinNodes: 3,
	Effect: "Fails writes with `ENOSPC`; the node exits",
}, {
	Name: "failing-disk", In: Simulation, Targets: oneNode, Timed: true, Exclusive: true, Unlogged: true, MinNodes: 3,
	Params: []Param{{Name: "probability", Type: Probability, keyword: "p"}},
	Effect: "Fails reads, writes and syncs with `EIO`; the node exits",
}, {
	Name: "corrupt", In: Simulation, Targets: oneNode, Exclusive: true, Unlogged: true, MinNodes: 3,
	Params: []Param{{Name: "file", keyword: "file", choices: NodeFiles()}},
	Effect: "Kills the node, damages a file and restarts it. Five seconds later, replaces it",
}, {
	Name: "skew", In: Simulation, Targets: oneNode, Timed: true, Degrades: true, Unlogged: true, MinNodes: 3,
	Params: []Param{{Name: "by", Type: Duration, Required: true, keyword: "by", min: -maxJump, max: maxJump}},
	Effect: "Makes the node's wall clock jump ahead or, with a negative duration, back",
}, {
	Name: "starve", In: Simulation, Targets: nodeSet, Timed: true, Degrades: true, Unlogged: true,
	Params: []Param{latency},
	Effect: "Often stalls a goroutine, and sometimes the whole node, for a random time up to the given one",
}, {
	Name: "clog", In: Simulation, Targets: oneNode, Timed: true, MinNodes: 3,
	Effect: "Makes the delay to or from the node grow steadily and then shrink, and stalls the other direction",
}, {
	Name: "divide", In: Simulation, Targets: oneNode, Timed: true, MinNodes: 3,
	Effect: "Partitions the node and one other, such as a read replica, from the rest of their Region",
}, {
	Name: "reelect", In: Simulation, Targets: oneRegion, Stops: true, Exclusive: true, MinNodes: 3,
	Effect: "Partitions the nodes until the leader has stepped down and won a later election",
}, {
	Name: "lose-region", In: Simulation, Targets: oneRegion, Timed: true, Stops: true, Exclusive: true, Unlogged: true,
	MinRegions: 2,
	Params:     []Param{{Name: "mode", keyword: "mode", choices: LossModes()}},
	Effect:     "Kills or cuts off the Region, takes over its keys or recovers it, and brings it back",
}, {
	Name: "converge", In: Simulation, Unlogged: true, MinRegions: 2,
	Effect: "Ends the active faults, and delays the later ones until the Regions have converged under load",
}}
