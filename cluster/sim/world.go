package sim

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// Region time goes in steps of six hours, so that a waiting period of seven days is 28 of them.
const (
	tickMillis     = 6 * 60 * 60 * 1000
	handoffTimeout = 8 * tickMillis
	windowDays     = 7
	epochMillis    = 1_700_000_000_000
)

var regionNames = [regionCount]string{"A", "B", "C", "D"}

// world is one simulated history. It is used for one seed after another.
type world struct {
	options Options
	trace   io.Writer
	pcg     *rand.PCG
	rng     *rand.Rand
	seed    uint64
	now     int64
	ticks   int
	step    int
	regions [regionCount]region
	cut     [regionCount][regionCount]bool
	net     queue
	clock   time.Duration // of the relays; Region time is another
	posted  uint64
	climate
	paused   [regionCount][regionCount]bool
	busy     *leader                                 // decides nothing that it is asked
	free     [regionCount][regionCount]time.Duration // when a link carries the next message
	told     int                                     // messages about families
	events   int                                     // decided
	settling bool
	made     uint32       // materials made
	links    []linkChange // to come, one after the other
	copied   []packet     // of the broker's state, long ago
	judges   [keyCount]protocol.Judge
	failure  *Failure
	coverage Coverage
	steps    uint64
}

type region struct {
	up      bool
	life    uint64
	seen    [regionCount]uint64 // the greatest life of each other Region
	keys    [keyCount]member
	backup  *backup
	lives   [regionCount]family.Life // what lives returns
	leaders [2]*leader               // the leader, and one that was deposed and does not know it
}

// member is a Region's key.
type member struct {
	local   family.Local
	changed int64 // Region time
}

func newWorld(o Options) *world {
	if o.Watch == nil {
		o.Watch = noWatcher{}
	}
	pcg := rand.NewPCG(0, 0)
	return &world{options: o, pcg: pcg, rng: rand.New(pcg), coverage: Coverage{}}
}

func (w *world) reset(seed uint64) {
	w.seed, w.now, w.ticks, w.step, w.made, w.failure, w.settling = seed, epochMillis, 0, 0, 0, nil, false
	w.pcg.Seed(seed, 42)
	w.regions = [regionCount]region{}
	for i := range w.regions {
		w.regions[i].up, w.regions[i].life = true, 1
	}
	w.links, w.copied = w.links[:0], w.copied[:0]
	w.cut = [regionCount][regionCount]bool{}
	w.net, w.clock, w.posted, w.told, w.events = w.net[:0], 0, 0, 0, 0
	w.paused, w.busy, w.free = w.cut, nil, [regionCount][regionCount]time.Duration{}
	w.climate = w.drawClimate()
	w.judges = [keyCount]protocol.Judge{}
	for r := range w.regions {
		w.elect(r)
	}
}

// run plays one seed: faults, then healing.
func (w *world) run(seed uint64) *Failure {
	w.reset(seed)
	for k := range keyCount {
		w.create(w.rng.IntN(regionCount), k)
	}
	if w.fair {
		w.playFair()
	} else {
		w.storm()
	}
	if w.trace != nil {
		w.traceEnd()
	}
	w.steps += uint64(w.step)
	return w.failure
}

// sampled reports whether this seed is checked the slow way too.
func (w *world) sampled() bool { return w.seed%64 == 0 || w.trace != nil }

func (w *world) count(name string) { w.coverage[name]++ }

func (w *world) fail(i protocol.Invariant, format string, args ...any) {
	if w.failure != nil {
		return
	}
	w.failure = &Failure{
		Seed: w.seed, Hostile: w.options.Hostile, StepLimit: w.options.Steps, Step: w.step,
		Invariant: i, Detail: fmt.Sprintf(format, args...),
	}
	w.tracef("broken: %s: %s", i, w.failure.Detail)
}

// found fails the run if a key's judge found something.
func (w *world) found(k int, findings []protocol.Finding) {
	for _, f := range findings {
		w.fail(f.Invariant, "key %d: %s %s", k, f.Region, f.Text)
	}
}

func (w *world) tracef(format string, args ...any) {
	if w.trace == nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	if about := aboutKey.FindStringSubmatch(text); about == nil || w.options.Key == "" || about[1] == w.options.Key {
		fmt.Fprintf(w.trace, "%5d day %3d %8.3fs  %s\n", w.step, (w.now-epochMillis)/86_400_000, w.clock.Seconds(), text)
	}
}

// aboutKey finds the key that a line of a trace is about.
var aboutKey = regexp.MustCompile(`^\w key (\d)`)

// traceEnd says what each Region has of each key.
func (w *world) traceEnd() {
	for k := range keyCount {
		for r, name := range regionNames {
			if l := w.local(r, k); !l.Shared.Version.IsZero() {
				w.tracef("%s key %d  in the end: %s; its primary is %s", name, k, family.StatusOf(name, l), l.Shared.Primary)
			}
		}
	}
}

func (w *world) here(r int) family.Env {
	return family.Env{Region: regionNames[r], Now: w.now, HandoffTimeout: handoffTimeout, Life: w.regions[r].life, Peers: regionNames[:], Lives: w.lives(r)}
}

// lives are those of all Regions, as far as Region r has met them. They are good until it is asked again.
func (w *world) lives(r int) []family.Life {
	if !w.mortal {
		return nil
	}
	g := &w.regions[r]
	for q := range g.lives {
		g.lives[q] = family.Life{Region: regionNames[q], Life: g.seen[q]}
	}
	g.lives[r].Life = g.life
	return g.lives[:]
}

func (w *world) local(r, k int) *family.Local { return &w.regions[r].keys[k].local }

func (w *world) isPrimary(r, k int) bool { return family.IsPrimary(regionNames[r], w.local(r, k)) }

func (w *world) newMaterial(k int) family.MaterialID {
	w.made++
	return family.MaterialID{byte(w.made >> 8), byte(w.made), 0, byte(k)}
}

// apply decides and evolves one command in one Region, judges it, and sends what follows.
func (w *world) apply(r, k int, c family.Command) error {
	l := w.local(r, k)
	events, err := w.decide(r, l, c)
	if len(events) == 0 {
		return err
	}
	lost := w.leaderLost()
	if lost && w.rng.IntN(2) == 0 {
		w.count("fault: leader lost, not applied")
		w.tracef("%s key %d  %T is lost with its leader", regionNames[r], k, c)
		w.elect(r)
		return errLost
	}
	before := *l
	w.events += len(events)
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
	w.regions[r].keys[k].changed = w.now
	w.options.Watch.Decided(regionNames[r], w.now, string(rune('0'+k)), c, events)
	w.judge(r, k, c, events)
	if lost {
		w.count("fault: leader lost, applied")
		w.tracef("%s key %d  applied, but its leader is lost", regionNames[r], k)
		w.elect(r)
		return errLost
	}
	w.changed(r, k)
	return nil
}

// errLost means that the outcome is unknown: the leader is lost, and what it decided may have happened.
var errLost = errors.New("the leader is lost")

func (w *world) leaderLost() bool { return !w.settling && w.rng.Float64() < w.unknown }

// indexOf returns a Region's number.
func indexOf(name string) int { return int(name[0] - 'A') }
