package virtual

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/caveat"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// family returns the node's state for a key family (a primary and its replicas), or an empty state
// if the key is unknown.
func (n *node) family(ref keyengine.Ref) *family.MemberState {
	l := new(family.MemberState)
	n.repl.View(func(v *keyengine.View) {
		if found, ok := v.Family(ref); ok {
			l = found
		}
	})
	return l
}

// relayState implements relay.State on the applied state of a Region's leader.
type relayState struct {
	*simRegion
	*node
}

var _ relay.State = relayState{}

// Family returns this Region's state of a multi-Region key. It implements relay.State.
func (s relayState) Family(ref keyengine.Ref) *family.MemberState { return s.family(ref) }

// Obligations yields the keys with updates waiting to be replicated to a peer Region. It implements
// relay.State.
func (s relayState) Obligations(to string) iter.Seq[keyengine.Ref] {
	var refs []keyengine.Ref
	s.repl.View(func(v *keyengine.View) { refs = slices.Collect(v.Obligations(to)) })
	return slices.Values(refs)
}

// Life returns the life recorded for a Region. It implements relay.State.
func (s relayState) Life(of string) (life uint64) {
	if of == s.simRegion.name {
		return s.repl.Life()
	}
	s.repl.View(func(v *keyengine.View) { life = v.Peer(of) })
	return life
}

// Lives returns the life recorded for each peer Region. It implements relay.State.
func (s relayState) Lives() (lives []family.Life) {
	s.repl.View(func(v *keyengine.View) { lives = v.Lives() })
	return lives
}

// Levels returns the feature levels (format versions) of this Region and a peer. It implements
// relay.State.
func (s relayState) Levels(of string) (own, other uint32) {
	s.repl.View(func(v *keyengine.View) { own, other = v.Level(), v.PeerLevel(of) })
	return own, other
}

// RejectReason returns why this Region rejects the replica or primary role that r assigns to it, or ""
// if it accepts. It implements relay.State.
func (s relayState) RejectReason(r *family.Record) (reason string, retryable bool) {
	local := s.family(keyengine.Ref{Account: r.Account, KeyID: r.KeyID})
	p, needsCheck := replication.PrecheckNeeded(s.simRegion.name, local, r)
	if !needsCheck {
		return "", false
	}
	f := s.repl.Precheck(context.Background(), p)
	if f == nil {
		return "", false
	}
	return f.Error(), f.StatusCode() >= 500
}

// Now returns the time on the Region's adjustable clock, in Unix milliseconds. It implements
// relay.State.
func (s relayState) Now() int64 { return s.repl.Now() }

// DueTimes returns when the simulated replication delays allow a key's updates to be sent. It
// implements relay.State.
func (s relayState) DueTimes(ref keyengine.Ref, to string, a relay.AckedStatus) relay.DueTimes {
	profile := s.backend.settings.Current().Lag
	if profile.Instant() {
		return relay.DueTimes{}
	}
	return s.dates.DueTimes(&profile, s.simRegion.name, ref, s.family(ref), to, a, s.repl.Now())
}

// Paused reports whether replication with a peer Region is paused. It implements relay.State.
func (s relayState) Paused(to string) bool { return s.backend.settings.Pauses(s.simRegion.name, to) }

// precheckTimeout is the longest round-trip time at which ReplicateKey or UpdatePrimaryRegion still
// gets a response to its advance check (precheck) in the target Region.
const precheckTimeout = time.Second

// relayNotifier implements region.Relay by queuing a node's notifications for the Region's
// relayDriver. Every node has one, but only the leader's matters.
type relayNotifier struct{ *node }

var _ region.Relay = relayNotifier{}

// Start implements region.Relay.
func (relayNotifier) Start(uint64) error { return nil }

// Stop implements region.Relay.
func (relayNotifier) Stop() {}

// Changed notes which keys were modified and may need replication. It implements region.Relay.
func (r relayNotifier) Changed(at int64, refs ...keyengine.Ref) {
	r.recordChanges(at, refs)
	r.region.changed = append(r.region.changed, refs...)
}

// TimeMoved notes that the Region's clock was advanced. It implements region.Relay.
func (r relayNotifier) TimeMoved() { r.region.settingsChanged = true }

// LevelRaised notes that the Region's feature level (format version) was raised. It implements
// region.Relay.
func (r relayNotifier) LevelRaised() { r.region.settingsChanged = true }

// Precheck implements region.Relay: it asks Region dst in advance whether it would accept a new
// replica or the primary role. It fails open: if dst is unreachable or too slow, the request
// proceeds.
func (r relayNotifier) Precheck(
	ctx context.Context, dst string, pre replication.PrecheckRequest,
) (agreed bool, fault *kmsapi.Error) {
	w, src := r.region.backend, r.region.name
	other := w.region(dst)
	if other == nil || w.settings.Pauses(src, dst) {
		return false, nil
	}
	out, back := w.link(r.name, other.endpoint()), w.link(other.endpoint(), r.name)
	rtt := 2*w.options.Latency + out.latency + back.latency
	dropped := w.chance(out.drop)
	if out.partitioned || dropped || rtt > precheckTimeout {
		return false, nil
	}
	l := other.leader()
	if l == nil || l.inactive() {
		return false, nil
	}
	pre.From = src
	f := l.repl.Precheck(ctx, pre)
	if f != nil && f.StatusCode() < 500 {
		return false, f
	}
	return f == nil, nil
}

// AwaitDelivery implements region.Relay. It does not wait, because messages move only between requests.
func (relayNotifier) AwaitDelivery(context.Context, string, keyengine.Ref) {}

// HandoffProgress implements region.Relay. It reports no backlog, so a handoff's time limit is never extended.
func (relayNotifier) HandoffProgress(keyengine.Ref) (at int64, known bool) { return 0, true }

// LinkTrace implements region.Relay. The simulation records no traces.
func (relayNotifier) LinkTrace(string, ...string) {}

// Lag returns the replication lag to each peer Region. It implements region.Relay.
func (r relayNotifier) Lag() []relay.Lag {
	if r.region.relay == nil {
		return nil
	}
	return r.region.relay.Lag()
}

// PendingKeys counts the keys that a Region has yet to replicate, plus its links that are down. It
// implements world.Backend.
func (be *Backend) PendingKeys(ctx context.Context, region string) (pending int, err error) {
	s := be.region(region)
	if s == nil || s.leader() == nil {
		return 0, errUnreachable
	}
	for _, lag := range (relayNotifier{s.leader()}).Lag() {
		pending += lag.PendingKeys
		if !lag.LinkUp {
			pending++
		}
	}
	if pending == 0 && caveat.From(ctx) == nil { // unlike a question, any other step waits for this
		s.noteConverged()
	}
	return pending, nil
}
