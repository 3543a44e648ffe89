package sim

import (
	"iter"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// A leader is a Region's Raft leader, or a deposed leader that has not yet noticed. It implements
// relay.State from its own, possibly stale, view of the Region.
type leader struct {
	w           *simulation
	r           int
	relay       *relay.Relay
	wake        time.Duration
	spins       int             // consecutive wakeups without time advancing
	changedKeys []keyengine.Ref // changed keys not yet reported to the relay
	keys        *[keyCount]member
	seen        *[regionCount]uint64
	life        uint64
}

var keyRefs = [keyCount]keyengine.Ref{{Account: "111122223333", KeyID: "0"}, {Account: "111122223333", KeyID: "1"}}

func keyOf(ref keyengine.Ref) int { return int(ref.KeyID[0] - '0') }

// elect gives Region r a new leader with a fresh replication state machine (relay). The old leader
// may keep running on a stale copy of the state.
func (s *simulation) elect(r int) {
	g := &s.regions[r]
	if old := g.leaders[currentLeader]; old != nil && s.staleLeaders && s.rng.IntN(2) == 0 {
		keys, seen := g.keys, g.seen
		old.keys, old.seen = &keys, &seen
		g.leaders[deposedLeader] = old
		s.count("fault: a deposed leader runs on")
	}
	g.leaders[currentLeader] = nil
	if !g.up {
		return
	}
	l := &leader{w: s, r: r, keys: &g.keys, seen: &g.seen, life: g.life}
	l.relay = relay.New(regionNames[r], regionNames[:], l, s.rng.Uint64())
	l.changedKeys = relay.Unfinished(l.families)
	g.leaders[currentLeader], l.wake = l, s.clock
}

// changed notifies Region r's leader, after a short delay, that key k changed.
func (s *simulation) changed(r, k int) {
	if l := s.regions[r].leaders[currentLeader]; l != nil {
		l.changedKeys = append(l.changedKeys, keyRefs[k])
		l.wake = min(l.wake, s.clock+s.logDelay())
	}
}

// Family returns this Region's state of a multi-Region key. It implements relay.State.
func (l *leader) Family(ref keyengine.Ref) *family.MemberState { return &l.keys[keyOf(ref)].local }

// Obligations yields the keys with updates waiting to be replicated to a peer Region. It implements
// relay.State.
func (l *leader) Obligations(to string) iter.Seq[keyengine.Ref] {
	return func(yield func(keyengine.Ref) bool) {
		for k := range l.keys {
			for _, o := range family.Obligations(regionNames[l.r], &l.keys[k].local) {
				if o.To == to {
					if !yield(keyRefs[k]) {
						return
					}
					break
				}
			}
		}
	}
}

// Life returns the life recorded for a Region. It implements relay.State.
func (l *leader) Life(of string) uint64 {
	if q := indexOf(of); q != l.r {
		return l.seen[q]
	}
	return l.life
}

// Lives returns the life recorded for each peer Region. It implements relay.State.
func (l *leader) Lives() (lives []family.Life) {
	for q, life := range l.seen {
		if q != l.r {
			lives = append(lives, family.Life{Region: regionNames[q], Life: life})
		}
	}
	return lives
}

// Levels returns the feature levels (format versions) of this Region and a peer. It implements
// relay.State.
func (l *leader) Levels(string) (own, other uint32) {
	return keyengine.FeatureLevel, keyengine.FeatureLevel
}

// RejectReason implements relay.State. It occasionally rejects a new replica as over quota, or defers
// the decision.
func (l *leader) RejectReason(r *family.Record) (reason string, later bool) {
	if l == l.w.busyLeader {
		return "", true
	}
	if !l.w.stragglers || l.keys[keyOf(keyengine.Ref{KeyID: r.KeyID})].local.Live() {
		return "", false
	}
	switch l.w.rng.IntN(64) {
	case 0, 1:
		return "the quota is used up", false
	case 2:
		return "", true
	}
	return "", false
}

// Now returns the time on the Region's adjustable clock, in Unix milliseconds. It implements
// relay.State.
func (l *leader) Now() int64 { return l.w.now }

// Paused reports whether replication with a peer Region is paused. It implements relay.State.
func (l *leader) Paused(to string) bool { return l.w.paused[l.r][indexOf(to)] }

// DueTimes implements relay.State. It simulates replication lag by allowing sends only at fixed
// intervals, with a longer interval for key material than for key records.
func (l *leader) DueTimes(ref keyengine.Ref, _ string, _ relay.AckedStatus) (d relay.DueTimes) {
	if l.w.lag == 0 {
		return d
	}
	next := func(n int64) int64 {
		every := n * tickMillis
		return (l.keys[keyOf(ref)].changed + every - 1) / every * every
	}
	return relay.DueTimes{Record: next(l.w.lag), Materials: next(2 * l.w.lag), Status: next(l.w.lag)}
}

// families yields this leader's view of each key's state.
func (l *leader) families(yield func(keyengine.Ref, *family.MemberState) bool) {
	for k := range l.keys {
		if !yield(keyRefs[k], &l.keys[k].local) {
			return
		}
	}
}

// summariesFor returns this leader's key summaries for an anti-entropy round with peer.
func (l *leader) summariesFor(peer string) []relay.Entry {
	return relay.DescribeAll(regionNames[l.r], peer, l.families)
}

// keysToResend returns the keys to resend to peer, given the peer's anti-entropy summaries.
func (l *leader) keysToResend(peer string, theirs []relay.Entry) relay.Mismatch {
	all := func(keyengine.Ref) bool { return true }
	return relay.Mismatch{From: peer, Families: relay.Compared(regionNames[l.r], peer, l.families, theirs, all)}
}
