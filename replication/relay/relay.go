package relay

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// Bounds of what a Relay remembers.
const (
	maxItems    = 1 << 16 // families in a queue; what is beyond is found in the state, or by comparison
	maxMemories = 1 << 16 // families of which a link knows what it told
	maxArrivals = 256     // messages that are being taken in; the next one hears "later"
	maxBirths   = 64      // replicas that are being finished
)

// Relay is one Region's side of the protocol while one leader leads.
type Relay struct {
	here    string
	state   State
	random  *rand.Rand
	now     time.Duration
	life    uint64 // of this Region
	last    uint64 // id given
	links   []*link
	births  queue // replicas that hold all their materials and lack the entry that says so
	pending map[uint64]*arrival
	taking  map[keyengine.Ref]*taking
	work    Work
}

// taking is a family of which something is being taken in. What changes meanwhile is told when that is done: else a replica
// would report that it is being created, and a moment later that it is there.
type taking struct {
	arrivals int
	changed  bool
}

// New returns the Relay of a Region whose leader was just elected. The seed spreads its retries, and numbers its
// messages and proposals: no two leaders of a Region should have the same.
func New(here string, others []string, s State, seed uint64) *Relay {
	r := &Relay{
		here: here, state: s, random: rand.New(rand.NewPCG(seed, 0)), last: seed << 32, life: s.Life(here),
		births: newQueue(), pending: make(map[uint64]*arrival), taking: make(map[keyengine.Ref]*taking),
	}
	for _, to := range slices.Sorted(slices.Values(others)) {
		if to != here {
			r.links = append(r.links, newLink(to, s.Life(to)))
		}
	}
	return r
}

// Step tells the Relay that it is now, which never goes back, and what happened. It returns what is to be done.
func (r *Relay) Step(now time.Duration, events ...Event) Work {
	r.now, r.work = now, Work{Messages: r.work.Messages[:0], Answers: r.work.Answers[:0], Proposals: r.work.Proposals[:0], Wake: now + time.Minute}
	if life := r.state.Life(r.here); life != r.life { // all families are suspended, and ask
		r.life = life
		for _, l := range r.links {
			l.owes = true
		}
	}
	for _, e := range events {
		r.hear(e)
	}
	r.finishBirths()
	for _, l := range r.links {
		r.move(l)
	}
	return r.work
}

func (r *Relay) hear(e Event) {
	switch e := e.(type) {
	case Changed:
		for _, ref := range e {
			r.changed(ref)
		}
	case *Message:
		r.receive(e)
	case *Answer:
		if l := r.link(e.From); l != nil {
			r.answered(l, e)
		}
	case Lost:
		if l := r.link(e.To); l != nil {
			r.lost(l, e.ID)
		}
	case Proposed:
		if a := r.pending[e.ID]; a != nil {
			delete(r.pending, e.ID)
			r.proposed(a, e)
		}
	case Mismatch:
		if l := r.link(e.From); l != nil {
			for _, f := range e.Families {
				l.differs(f, r.now)
			}
		}
	case PeerSeen:
		if l := r.link(e.From); l != nil {
			r.met(l, e.Life)
		}
	case SettingsChanged:
		for _, l := range r.links {
			l.turned(r.now)
		}
	}
}

func (r *Relay) link(to string) *link {
	for _, l := range r.links {
		if l.to == to {
			return l
		}
	}
	return nil
}

// changed queues a family for all Regions that it concerns.
func (r *Relay) changed(ref keyengine.Ref) {
	if t := r.taking[ref]; t != nil {
		t.changed = true
		return
	}
	f := r.state.Family(ref)
	if !f.Shared.Multi {
		return
	}
	if family.Completable(f) {
		r.births.put(ref, r.now)
	}
	for i := range f.Shared.Members {
		if l := r.link(f.Shared.Members[i].Region); l != nil {
			l.queue.put(ref, r.now)
		}
	}
	for _, region := range f.Awaits { // asked, though the record may not list it
		if l := r.link(region); l != nil {
			l.queue.put(ref, r.now)
		}
	}
}

// finishBirths proposes the second entry of replicas that hold every material: a leader may be lost between the two,
// and the other Region then has nothing more to send.
func (r *Relay) finishBirths() {
	for r.births.flying() < maxBirths {
		it := r.births.first()
		if it == nil || !r.due(it.at) {
			return
		}
		if !family.Completable(r.state.Family(it.ref)) {
			r.births.drop(it)
			continue
		}
		r.births.leave(it)
		r.propose(&arrival{birth: it}, Proposal{Ref: it.ref, Command: family.FinishCreate{}})
	}
}

// propose gives the Region's log something, which an arrival waits for, if it is not nil.
func (r *Relay) propose(a *arrival, p Proposal) {
	r.last++
	p.ID = r.last
	if a != nil {
		r.pending[p.ID] = a
	}
	r.work.Proposals = append(r.work.Proposals, &p)
}

// due reports whether a time has come. If it has not, the Relay asks to be woken then.
func (r *Relay) due(at time.Duration) bool {
	if at > r.now {
		r.work.Wake = min(r.work.Wake, at)
	}
	return at <= r.now
}

// jitter spreads what would happen at once: between half of d and d.
func (r *Relay) jitter(d time.Duration) time.Duration {
	return d/2 + time.Duration(r.random.Int64N(int64(d/2)+1))
}

// backOff puts an item off, longer each time.
func (r *Relay) backOff(q *queue, it *item) {
	it.delay = min(max(2*it.delay, resendFirst), resendAtMost)
	q.wait(it, r.now+r.jitter(it.delay))
}

// Lag is how far another Region is behind, as the leader of From knows it.
type Lag struct {
	From         string `json:"from"`
	To           string `json:"to"`
	LinkUp       bool   `json:"linkUp"`                 // the other Region answers
	FeatureLevel uint32 `json:"featureLevel,omitempty"` // of the pair: what messages gained with a higher one is left out
	Paused       bool   `json:"paused,omitempty"`       // the synchronisation of one of the two stands still
	Cut          bool   `json:"cut,omitempty"`          // a partition is in force between the two; only commands know that
	PendingKeys  int    `json:"pendingKeys"`            // keys with something to say
	OldestMillis int64  `json:"oldestMillis"`           // how long the oldest of them has waited
	// SaidKeys are those of the pending ones of which all was said: the other Region's word is waited for.
	SaidKeys int `json:"saidKeys,omitempty"`
	// DelayedKeys are those of the pending ones that a lag profile holds back, NextDueMillis the Region time until
	// which it holds the first of them.
	DelayedKeys   int   `json:"delayedKeys,omitempty"`
	NextDueMillis int64 `json:"nextDueMillis,omitempty"`
}

// Lag returns how far each other Region is behind, sorted by Region. Like Step, it reads the state.
func (r *Relay) Lag() (all []Lag) {
	for _, l := range r.links {
		all = append(all, r.lag(l))
	}
	return all
}

func (r *Relay) lag(l *link) Lag {
	out := Lag{From: r.here, To: l.to, LinkUp: l.up, FeatureLevel: r.level(l), Paused: r.state.Paused(l.to), PendingKeys: len(l.queue.items)}
	var oldest time.Duration
	for _, it := range l.queue.items { // sums and extremes, whatever the order
		oldest = max(oldest, r.now-it.since)
		if it.place < 0 {
			continue
		}
		if it.remind > 0 {
			out.SaidKeys++
		}
		if it.due != 0 {
			out.DelayedKeys++
			if out.NextDueMillis == 0 || it.due < out.NextDueMillis {
				out.NextDueMillis = it.due
			}
		}
	}
	out.OldestMillis = oldest.Milliseconds()
	for ref := range r.state.Obligations(l.to) {
		if l.queue.items[ref] == nil {
			out.PendingKeys++
		}
	}
	return out
}
