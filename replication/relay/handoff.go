package relay

import "github.com/meridian-kms/meridian/keyengine"

// HandoffProgress returns the Region time at which a backlog that holds up the handoff of key ref last
// advanced, or 0 if there is none. Like Step, it reads State.
//
// A handoff waits in two queues. Its proposal waits in this Region's, which advances when the target
// acknowledges any message. After the target has acknowledged the proposal, its response, a status report, waits
// in the target's queue, which advances when any of the target's messages is applied here. Both queues are first
// in, first out, so the handoff's turn will come. Neither advances during a partition, or while the target is
// down.
func (r *Relay) HandoffProgress(ref keyengine.Ref) int64 {
	h := r.state.Family(ref).Shared.Handoff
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
	case it.ackedHandoff == h.Attempt:
		return max(l.sendProgress, l.receiveProgress)
	}
	return l.sendProgress
}
