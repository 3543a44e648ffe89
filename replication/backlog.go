package replication

import (
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication/relay"
)

// errNoReport means that this node does not know the Region's backlog, which may well be large.
var errNoReport = errors.New("this node has not started to replicate as the Region's leader")

// Backlog returns the report of the leader of the given Raft term, with the keys received since the
// report whose Mark is since. It fails unless the Relay runs in that term.
//
// overdue is a read barrier that returns the keys with scheduled work that is due. The order of the
// three reads follows the path of an update, so that none slips between them: a received update can
// make work due, and due work can produce an update to send.
func (r *Relay) Backlog(term, since uint64, overdue func() ([]keyengine.Ref, error)) (b relay.Backlog, err error) {
	s := r.currentSession()
	if s == nil || s.term != term {
		return b, errNoReport
	}
	s.withMachine(func() { b = s.machine.StartBacklog(since) })
	refs, err := overdue()
	if err != nil {
		return b, err
	}
	for _, ref := range refs {
		b.Pending = append(b.Pending, relay.PendingKey{Ref: ref})
	}
	s.flush()
	if s.ctx.Err() != nil {
		return b, errNoReport
	}
	s.withMachine(func() { s.machine.FinishBacklog(&b) })
	r.markStoppedPeers(b.Links)
	return b, nil
}

// HandoffProgress returns the result of [relay.Relay.HandoffProgress]. known is false until the Relay has
// started, and has found its pending updates.
func (r *Relay) HandoffProgress(ref keyengine.Ref) (at int64, known bool) {
	s := r.currentSession()
	if s == nil || !s.stepped.Load() {
		return 0, false
	}
	s.withMachine(func() { at = s.machine.HandoffProgress(ref) })
	return at, true
}
