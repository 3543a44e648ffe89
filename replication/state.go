package replication

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// state adapts a view of the Region to the relay.State interface.
type state struct {
	*keyengine.View
	*Relay
	now  int64
	life uint64
}

var _ relay.State = (*state)(nil)

// Family returns this Region's state of a multi-Region key. It implements relay.State.
func (s *state) Family(ref keyengine.Ref) *family.MemberState {
	if l, ok := s.View.Family(ref); ok {
		return l
	}
	return new(family.MemberState)
}

// Life returns the life recorded for a Region. It implements relay.State.
func (s *state) Life(of string) uint64 {
	if of == s.config.Place.Region {
		return s.life
	}
	return s.Peer(of)
}

// Levels returns the feature levels (format versions) of this Region and a peer. It implements
// relay.State.
func (s *state) Levels(of string) (own, other uint32) { return s.Level(), s.PeerLevel(of) }

// RejectReason implements relay.State. It never declines a key record, because the authorization check
// may block. session.submit makes that check instead, when it proposes the record to the log.
func (s *state) RejectReason(*family.Record) (reason string, later bool) { return "", false }

// Now returns the time on the Region's adjustable clock, in Unix milliseconds. It implements
// relay.State.
func (s *state) Now() int64 { return s.now }

// DueTimes returns when the simulated replication delays allow a key's updates to be sent. It
// implements relay.State.
func (s *state) DueTimes(ref keyengine.Ref, to string, a AckedStatus) DueTimes {
	profile := s.config.Settings.Current().Lag
	if profile.Instant() || s.config.Settings.isExempt(ref) {
		return DueTimes{}
	}
	return s.schedule.DueTimes(&profile, s.config.Place.Region, ref, s.Family(ref), to, a, s.now)
}

// Paused reports whether replication with a peer Region is paused. It implements relay.State.
func (s *state) Paused(to string) bool { return s.paused(to) }
