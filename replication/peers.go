package replication

import (
	"maps"

	"github.com/meridian-kms/meridian/replication/relay"
)

// peers returns the configured public signing key of each peer Region. If Config.Keys is set, its
// keys take precedence over these. The map is read-only.
func (r *Relay) peers() map[string][]byte { return *r.peerKeys.Load() }

// AddPeer starts replicating with a Region that joined the cluster, without disturbing the other
// links. It ignores the local Region and known peers.
func (r *Relay) AddPeer(p Peer) {
	if _, known := r.peers()[p.Region]; known || p.Region == r.config.Place.Region {
		return
	}
	r.lifecycleMu.Lock()
	defer r.lifecycleMu.Unlock()
	next := maps.Clone(r.peers())
	next[p.Region] = p.SigningKey
	s := r.currentSession()
	if s == nil {
		r.peerKeys.Store(&next)
		return
	}
	s.digests.invalidate(func() { r.peerKeys.Store(&next) })
	s.withMachine(func() { s.machine.AddPeer(p.Region) })
	s.inbox.put(relay.Changed(nil)) // triggers a step
}

// link returns the session's state for a peer.
func (s *session) link(peer string) *link {
	l, ok := s.links.Load(peer)
	if !ok {
		l, _ = s.links.LoadOrStore(peer, new(link))
	}
	return l.(*link)
}

// invalidate calls change while nothing is reading the anti-entropy buckets, and makes the next
// read rebuild them from all keys.
func (d *digests) invalidate(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changedMu.Lock()
	defer d.changedMu.Unlock()
	change()
	d.changed = nil
}
