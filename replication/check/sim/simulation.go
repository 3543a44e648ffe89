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

// reset prepares s to run seed, reusing its memory. All Regions are up and have no keys, the network
// is empty and has no faults, and the seed picks the kinds of faults that the run will inject.
func (s *simulation) reset(seed uint64) {
	s.seed = seed
	s.now = epochMillis
	s.ticks = 0
	s.step = 0
	s.materialCount = 0
	s.failure = nil
	s.converging = false
	s.pcg.Seed(seed, 42) // the source of s.rng; the second value is arbitrary

	s.regions = [regionCount]region{}
	for i := range s.regions {
		s.regions[i].up, s.regions[i].life = true, 1
	}

	// The network, with its faults and counters.
	s.packets = s.packets[:0]
	s.clock = 0
	s.packetCount = 0
	s.messagesSent = 0
	s.eventCount = 0
	s.linkChanges = s.linkChanges[:0]
	s.brokerSnapshot = s.brokerSnapshot[:0]
	s.busyLeader = nil
	s.partitioned = [regionCount][regionCount]bool{}
	s.paused = [regionCount][regionCount]bool{}
	s.nextSendAt = [regionCount][regionCount]time.Duration{}

	s.faultProfile = s.randomProfile()
	s.checkers = [keyCount]protocol.Checker{}
	for r := range s.regions {
		s.elect(r)
	}
}

// run simulates one seed and returns the first invariant violation, or nil.
func (s *simulation) run(seed uint64) *Failure {
	s.reset(seed)
	for k := range keyCount {
		s.create(s.rng.IntN(regionCount), k)
	}
	if s.reliable {
		s.runReliable()
	} else {
		s.runUnreliable()
	}
	if s.trace != nil {
		s.traceEnd()
	}
	s.steps += uint64(s.step)
	return s.failure
}

// sampled reports whether this seed also gets two expensive checks: that family.Decide does not
// modify its input, and that replaying events reproduces the state.
func (s *simulation) sampled() bool { return s.seed%64 == 0 || s.trace != nil }

func (s *simulation) count(name string) { s.coverage[name]++ }

func (s *simulation) fail(i protocol.Invariant, format string, args ...any) {
	if s.failure != nil {
		return
	}
	s.failure = &Failure{
		Seed: s.seed, Hostile: s.options.Hostile, StepLimit: s.options.Steps, Step: s.step,
		Invariant: i, Detail: fmt.Sprintf(format, args...),
	}
	s.tracef("broken: %s: %s", i, s.failure.Detail)
}

// failOnFindings fails the run if the invariant checker reported any violation for key k.
func (s *simulation) failOnFindings(k int, findings []protocol.Finding) {
	for _, f := range findings {
		s.fail(f.Invariant, "key %d: %s %s", k, f.Region, f.Text)
	}
}

func (s *simulation) tracef(format string, args ...any) {
	if s.trace == nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	if about := aboutKey.FindStringSubmatch(text); about == nil || s.options.Key == "" || about[1] == s.options.Key {
		day := (s.now - epochMillis) / 86_400_000
		fmt.Fprintf(s.trace, "%5d day %3d %8.3fs  %s\n", s.step, day, s.clock.Seconds(), text)
	}
}

// aboutKey extracts the key number from a trace line.
var aboutKey = regexp.MustCompile(`^\w key (\d)`)

// traceEnd writes each Region's final state of each key to the trace.
func (s *simulation) traceEnd() {
	for k := range keyCount {
		for r, name := range regionNames {
			if l := s.local(r, k); !l.Record.Version.IsZero() {
				s.tracef("%s key %d  in the end: %s; its primary is %s",
					name, k, family.StatusOf(name, l), l.Record.Primary)
			}
		}
	}
}

func (s *simulation) env(r int) family.Env {
	return family.Env{
		Region:         regionNames[r],
		Now:            s.now,
		HandoffTimeout: handoffTimeout,
		Life:           s.regions[r].life,
		Peers:          regionNames[:],
		Lives:          s.lives(r),
	}
}

// lives returns every Region's life as known to Region r. The next call for r overwrites the result.
func (s *simulation) lives(r int) []family.Life {
	if !s.restores {
		return nil
	}
	g := &s.regions[r]
	for q := range g.lives {
		g.lives[q] = family.Life{Region: regionNames[q], Life: g.seen[q]}
	}
	g.lives[r].Life = g.life
	return g.lives[:]
}

func (s *simulation) local(r, k int) *family.MemberState { return &s.regions[r].keys[k].local }

func (s *simulation) isPrimary(r, k int) bool { return family.IsPrimary(regionNames[r], s.local(r, k)) }

func (s *simulation) newMaterial(k int) family.MaterialID {
	s.materialCount++
	return family.MaterialID{byte(s.materialCount >> 8), byte(s.materialCount), 0, byte(k)}
}

// apply executes a command on key k in Region r: it turns the command into events, commits them, checks
// the invariants and notifies the relay, which replicates the change to other Regions. It may inject a
// leader failure before or after the commit, and then returns errLost.
func (s *simulation) apply(r, k int, c family.Command) error {
	events, err := s.decide(r, s.local(r, k), c)
	if len(events) == 0 { // the command was rejected or changes nothing
		return err
	}
	leaderFails := s.leaderLost()          // a random choice
	if leaderFails && s.rng.IntN(2) == 0 { // half of the failures precede the commit
		s.count("fault: leader lost, not applied")
		s.tracef("%s key %d  %T not applied: the leader failed", regionNames[r], k, c)
		s.elect(r)
		return errLost
	}
	s.commit(r, k, c, events)
	if leaderFails {
		s.count("fault: leader lost, applied")
		s.tracef("%s key %d  applied, but the leader failed", regionNames[r], k)
		s.elect(r)
		return errLost
	}
	s.changed(r, k) // notifies the relay
	return nil
}

// commit applies the events of command c to key k in Region r, and checks the invariants.
func (s *simulation) commit(r, k int, c family.Command, events []family.Event) {
	s.evolve(r, k, events)
	s.regions[r].keys[k].changed = s.now // the start of any simulated replication delay
	s.options.Watch.Decided(regionNames[r], s.now, keyRefs[k].KeyID, c, events)
	s.check(r, k, c, events)
}

// evolve applies events to key k in Region r, and adds them to the coverage counters and the trace.
func (s *simulation) evolve(r, k int, events []family.Event) {
	l := s.local(r, k)
	before := *l
	s.eventCount += len(events)
	for _, e := range events {
		s.coverage[family.EventName(e)]++
		if s.external(r, k) {
			s.count("external: " + family.EventName(e))
		}
		if s.trace != nil {
			s.tracef("%s key %d  %s", regionNames[r], k, family.Describe(e))
		}
		family.Evolve(regionNames[r], l, e)
		if p, ok := e.(family.PrimaryResumed); ok && len(p.Record.Materials) < len(before.Record.Materials) {
			s.count("material lost with a history")
		}
	}
}

// errLost means that the leader failed during a command, which may or may not have committed.
var errLost = errors.New("leader failed; the command's outcome is unknown")

func (s *simulation) leaderLost() bool { return !s.converging && s.rng.Float64() < s.unknownOutcome }

// indexOf returns the index of a Region in regionNames.
func indexOf(name string) int { return int(name[0] - 'A') }
