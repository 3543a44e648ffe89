package relay

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// HandoffProgress returns the Region time at which a backlog that holds up the handoff of key ref last
// advanced, or 0 if there is none. Like Step, it reads State.
//
// A handoff waits in two queues. Its proposal waits in this Region's, which advances when the target acknowledges
// any message. The target's response, a status report, then waits in the target's queue, which advances when any of
// the target's messages is applied here. Neither queue starves a key, so the handoff's turn will come.
//
// A queue counts only while the handoff's message is in it. Otherwise any traffic would keep a handoff alive
// whose target cannot respond, as during its recovery.
func (r *Relay) HandoffProgress(ref keyengine.Ref) int64 {
	local := r.state.Family(ref)
	h := local.Record.Handoff
	if h == nil {
		return 0
	}
	l := r.linkTo(h.To)
	if l == nil {
		return 0
	}
	it := l.queue.items[ref]
	switch {
	case it == nil: // the target has responded, so the handoff waits for something else
		return 0
	case it.handoff.attempt != h.Attempt:
		return l.sendProgress
	}
	progress := it.handoff.sendProgress
	if it.forceRecord || it.inFlight() { // the target needs more, such as key material
		progress = l.sendProgress
	}
	if !hasStatus(local, h.To, it.handoff.status) {
		progress = max(progress, l.receiveProgress)
	}
	return progress
}

// handoffAck describes the target's latest acknowledgment of a key record that proposes a handoff.
type handoffAck struct {
	attempt      uint32
	sendProgress int64       // the link's, at that time
	status       AckedStatus // the report that the target will send; its StatusVersion is 0 if there is none
}

// hasStatus reports whether the primary, whose state is local, has received peer's status report want, or a later
// one.
func hasStatus(local *family.MemberState, peer string, want AckedStatus) bool {
	return want.StatusVersion == 0 || slices.ContainsFunc(local.Statuses, func(s family.Status) bool {
		return s.From == peer && s.Inc == want.Incarnation && s.SV >= want.StatusVersion
	})
}
