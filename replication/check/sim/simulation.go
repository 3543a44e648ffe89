package sim

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"time"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// The key lifecycle clock advances in six-hour ticks, so a seven-day deletion window takes 28
// ticks.
const (
	tickMillis     = 6 * 60 * 60 * 1000
	handoffTimeout = 8 * tickMillis
	windowDays     = 7
	epochMillis    = 1_700_000_000_000
)

var regionNames = [regionCount]string{"A", "B", "C", "D"}

// A simulation holds the state of one simulated run. It is reset and reused for each seed.
type simulation struct {
	options     Options
	trace       io.Writer
	pcg         *rand.PCG
	rng         *rand.Rand
	seed        uint64
	now         int64
	ticks       int
	step        int
	regions     [regionCount]region
	partitioned [regionCount][regionCount]bool
	packets     queue
	clock       time.Duration // the relays' monotonic clock, independent of now
	packetCount uint64
	faultProfile
	paused         [regionCount][regionCount]bool
	busyLeader     *leader                                 // leader that defers all new replicas; may be nil
	nextSendAt     [regionCount][regionCount]time.Duration // earliest next send time on each link
	messagesSent   int
	eventCount     int
	converging     bool
	materialCount  uint32
	linkChanges    []linkChange
	brokerSnapshot []packet // snapshot of the broker's messages, for rollBack
	checkers       [keyCount]protocol.Checker
	failure        *Failure
	coverage       Coverage
	steps          uint64
}

type region struct {
	up      bool
	life    uint64
	seen    [regionCount]uint64 // highest life seen for each peer
	keys    [keyCount]member
	backup  *backup
	lives   [regionCount]family.Life // buffer reused by simulation.lives
	leaders [2]*leader               // the current leader, and a deposed one that is still running
}

// Indexes of region.leaders.
const (
	currentLeader = 0
	deposedLeader = 1
)

// A member is one Region's copy of a key.
type member struct {
	local   family.MemberState
	changed int64 // time of the last change, in Unix milliseconds
}

func newSimulation(o Options) *simulation {
	if o.Watch == nil {
		o.Watch = noWatcher{}
	}
	pcg := rand.NewPCG(0, 0)
	return &simulation{options: o, pcg: pcg, rng: rand.New(pcg), coverage: Coverage{}}
}

// reset prepares w to run seed, reusing its memory. All Regions are up and have no keys, the network
// is empty and has no faults, and the seed picks the kinds of faults that the run will inject.
func (w *simulation) reset(seed uint64) {
	w.seed = seed
	w.now = epochMillis
	w.ticks = 0
	w.step = 0
	w.materialCount = 0
	w.failure = nil
	w.converging = false
	w.pcg.Seed(seed, 42) // the source of w.rng; the second value is arbitrary

	w.regions = [regionCount]region{}
	for i := range w.regions {
		w.regions[i].up, w.regions[i].life = true, 1
	}

	// The network, with its faults and counters.
	w.packets = w.packets[:0]
	w.clock = 0
	w.packetCount = 0
	w.messagesSent = 0
	w.eventCount = 0
	w.linkChanges = w.linkChanges[:0]
	w.brokerSnapshot = w.brokerSnapshot[:0]
	w.busyLeader = nil
	w.partitioned = [regionCount][regionCount]bool{}
	w.paused = [regionCount][regionCount]bool{}
	w.nextSendAt = [regionCount][regionCount]time.Duration{}

	w.faultProfile = w.randomProfile()
	w.checkers = [keyCount]protocol.Checker{}
	for r := range w.regions {
		w.elect(r)
	}
}

// run simulates one seed and returns the first invariant violation, or nil.
func (w *simulation) run(seed uint64) *Failure {
	w.reset(seed)
	for k := range keyCount {
		w.create(w.rng.IntN(regionCount), k)
	}
	if w.reliable {
		w.runReliable()
	} else {
		w.runUnreliable()
	}
	if w.trace != nil {
		w.traceEnd()
	}
	w.steps += uint64(w.step)
	return w.failure
}

// sampled reports whether this seed also gets two expensive checks: that family.Decide does not
// modify its input, and that replaying events reproduces the state.
func (w *simulation) sampled() bool { return w.seed%64 == 0 || w.trace != nil }

func (w *simulation) count(name string) { w.coverage[name]++ }

func (w *simulation) fail(i protocol.Invariant, format string, args ...any) {
	if w.failure != nil {
		return
	}
	w.failure = &Failure{
		Seed: w.seed, Hostile: w.options.Hostile, StepLimit: w.options.Steps, Step: w.step,
		Invariant: i, Detail: fmt.Sprintf(format, args...),
	}
	w.tracef("broken: %s: %s", i, w.failure.Detail)
}

// failOnFindings fails the run if the invariant checker reported any violation for key k.
func (w *simulation) failOnFindings(k int, findings []protocol.Finding) {
	for _, f := range findings {
		w.fail(f.Invariant, "key %d: %s %s", k, f.Region, f.Text)
	}
}

func (w *simulation) tracef(format string, args ...any) {
	if w.trace == nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	if about := aboutKey.FindStringSubmatch(text); about == nil || w.options.Key == "" || about[1] == w.options.Key {
		day := (w.now - epochMillis) / 86_400_000
		fmt.Fprintf(w.trace, "%5d day %3d %8.3fs  %s\n", w.step, day, w.clock.Seconds(), text)
	}
}

// aboutKey extracts the key number from a trace line.
var aboutKey = regexp.MustCompile(`^\w key (\d)`)

// traceEnd writes each Region's final state of each key to the trace.
func (w *simulation) traceEnd() {
	for k := range keyCount {
		for r, name := range regionNames {
			if l := w.local(r, k); !l.Shared.Version.IsZero() {
				w.tracef("%s key %d  in the end: %s; its primary is %s",
					name, k, family.StatusOf(name, l), l.Shared.Primary)
			}
		}
	}
}

func (w *simulation) env(r int) family.Env {
	return family.Env{
		Region:         regionNames[r],
		Now:            w.now,
		HandoffTimeout: handoffTimeout,
		Life:           w.regions[r].life,
		Peers:          regionNames[:],
		Lives:          w.lives(r),
	}
}

// lives returns every Region's life as known to Region r. The next call for r overwrites the result.
func (w *simulation) lives(r int) []family.Life {
	if !w.restores {
		return nil
	}
	g := &w.regions[r]
	for q := range g.lives {
		g.lives[q] = family.Life{Region: regionNames[q], Life: g.seen[q]}
	}
	g.lives[r].Life = g.life
	return g.lives[:]
}

func (w *simulation) local(r, k int) *family.MemberState { return &w.regions[r].keys[k].local }

func (w *simulation) isPrimary(r, k int) bool { return family.IsPrimary(regionNames[r], w.local(r, k)) }

func (w *simulation) newMaterial(k int) family.MaterialID {
	w.materialCount++
	return family.MaterialID{byte(w.materialCount >> 8), byte(w.materialCount), 0, byte(k)}
}

// apply executes a command on key k in Region r: it turns the command into events, commits them, checks
// the invariants and notifies the relay, which replicates the change to other Regions. It may inject a
// leader failure before or after the commit, and then returns errLost.
func (w *simulation) apply(r, k int, c family.Command) error {
	events, err := w.decide(r, w.local(r, k), c)
	if len(events) == 0 { // the command was rejected or changes nothing
		return err
	}
	leaderFails := w.leaderLost()          // a random choice
	if leaderFails && w.rng.IntN(2) == 0 { // half of the failures precede the commit
		w.count("fault: leader lost, not applied")
		w.tracef("%s key %d  %T not applied: the leader failed", regionNames[r], k, c)
		w.elect(r)
		return errLost
	}
	w.commit(r, k, c, events)
	if leaderFails {
		w.count("fault: leader lost, applied")
		w.tracef("%s key %d  applied, but the leader failed", regionNames[r], k)
		w.elect(r)
		return errLost
	}
	w.changed(r, k) // notifies the relay
	return nil
}

// commit applies the events of command c to key k in Region r, and checks the invariants.
func (w *simulation) commit(r, k int, c family.Command, events []family.Event) {
	w.evolve(r, k, events)
	w.regions[r].keys[k].changed = w.now // the start of any simulated replication delay
	w.options.Watch.Decided(regionNames[r], w.now, keyRefs[k].KeyID, c, events)
	w.check(r, k, c, events)
}

// evolve applies events to key k in Region r, and adds them to the coverage counters and the trace.
func (w *simulation) evolve(r, k int, events []family.Event) {
	l := w.local(r, k)
	before := *l
	w.eventCount += len(events)
	for _, e := range events {
		w.coverage[family.EventName(e)]++
		if w.external(r, k) {
			w.count("external: " + family.EventName(e))
		}
		if w.trace != nil {
			w.tracef("%s key %d  %s", regionNames[r], k, family.Describe(e))
		}
		family.Evolve(regionNames[r], l, e)
		if p, ok := e.(family.PrimaryResumed); ok && len(p.Record.Materials) < len(before.Shared.Materials) {
			w.count("material lost with a history")
		}
	}
}

// errLost means that the leader failed during a command, which may or may not have committed.
var errLost = errors.New("leader failed; the command's outcome is unknown")

func (w *simulation) leaderLost() bool { return !w.converging && w.rng.Float64() < w.unknownOutcome }

// indexOf returns the index of a Region in regionNames.
func indexOf(name string) int { return int(name[0] - 'A') }
