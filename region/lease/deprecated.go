package lease

import (
	"time"
)

// Take is the former name of [Holder.Receive].
//
// Deprecated: Use [Holder.Receive].
func (h *Holder) Take(w LeaderMessage, now time.Duration) bool {
	return h.Receive(w, now)
}

// Ask is the former name of [Holder.Message].
//
// Deprecated: Use [Holder.Message].
func (h *Holder) Ask(renew bool, now time.Duration) NodeMessage {
	return h.Message(renew, now)
}

// Hear is the former name of [Lessor.Receive].
//
// Deprecated: Use [Lessor.Receive].
func (l *Lessor) Hear(s Stream, a NodeMessage, now time.Duration) (LeaderMessage, bool) {
	return l.Receive(s, a, now)
}

// Told is the former name of [Lessor.AnnounceWait].
//
// Deprecated: Use [Lessor.AnnounceWait].
func (l *Lessor) Told(now time.Duration) time.Duration {
	return l.AnnounceWait(now)
}

// Settled is the former name of [Lessor.PriorLeaseWait].
//
// Deprecated: Use [Lessor.PriorLeaseWait].
func (l *Lessor) Settled(now time.Duration) time.Duration {
	return l.PriorLeaseWait(now)
}

// Steady is the former name of [Lessor.MembershipWait].
//
// Deprecated: Use [Lessor.MembershipWait].
func (l *Lessor) Steady(now time.Duration) time.Duration {
	return l.MembershipWait(now)
}

// Left is the former name of [Lessor.Remaining].
//
// Deprecated: Use [Lessor.Remaining].
func (l *Lessor) Left(s Stream, now time.Duration) time.Duration {
	return l.Remaining(s, now)
}

// Stay is the former name of [Lessor.CancelLeave].
//
// Deprecated: Use [Lessor.CancelLeave].
func (l *Lessor) Stay(id string) {
	l.CancelLeave(id)
}
