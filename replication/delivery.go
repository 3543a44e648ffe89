package replication

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// A delivery is a key record whose acknowledgment a client's request waits for.
type delivery struct {
	peer    string
	ref     keyengine.Ref
	version family.Version
	done    chan struct{} // closed once the peer has acknowledged version, or a later one
}

// AwaitDelivery waits until Region dst has applied this Region's current key record of ref, so that a
// linearizable read in dst reflects it. It also returns when ctx ends or the Relay stops.
//
// It does not wait if a lag profile, a pause or an injected fault delays the record, because their purpose is
// to show clients a Region that is behind.
func (r *Relay) AwaitDelivery(ctx context.Context, dst string, ref keyengine.Ref) {
	s := r.currentSession()
	impaired := r.config.Impaired != nil && r.config.Impaired(dst)
	if s == nil || impaired || r.paused(dst) {
		return
	}
	d := s.watchDelivery(dst, ref)
	if d == nil {
		return
	}
	select {
	case <-d.done:
	case <-s.ctx.Done():
	case <-ctx.Done():
		s.machineMu.Lock()
		defer s.machineMu.Unlock()
		s.deliveries = slices.DeleteFunc(s.deliveries, func(other *delivery) bool { return other == d })
	}
}

// watchDelivery registers the delivery of a key's current record to peer. It returns nil if the peer does not
// need the record, or if the lag profile delays it.
func (s *session) watchDelivery(peer string, ref keyengine.Ref) (d *delivery) {
	s.withMachine(func() {
		local := s.state.Family(ref)
		obligations := family.Obligations(s.config.Place.Region, local)
		needed := slices.Contains(obligations, family.Obligation{To: peer, Kind: family.SendRecord})
		if !needed || s.state.DueTimes(ref, peer, AckedStatus{}).Record > s.state.now {
			return
		}
		d = &delivery{peer: peer, ref: ref, version: local.Record.Version, done: make(chan struct{})}
		s.deliveries = append(s.deliveries, d)
		s.completeDeliveries() // the acknowledgment may have arrived already
	})
	return d
}

// completeDeliveries ends the waits whose record has been acknowledged. The caller holds machineMu.
func (s *session) completeDeliveries() {
	waiting := s.deliveries[:0]
	for _, d := range s.deliveries {
		if s.machine.AckedRecord(d.peer, d.ref).Less(d.version) {
			waiting = append(waiting, d)
		} else {
			close(d.done)
		}
	}
	s.deliveries = waiting
}
