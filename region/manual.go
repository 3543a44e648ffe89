package region

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
)

// Manual is a Region for deterministic simulations in virtual time. It runs the production request
// path but starts no background goroutines: the owner drives that work by calling RunDue and
// FlushUsage. It is not safe for concurrent use.
type Manual struct{ *Region }

// NewManual returns a Manual that is ready to serve. retryWait is called whenever a request would
// wait for a leader. It should advance virtual time and report whether another attempt could
// succeed.
func NewManual(c Config, retryWait func() bool) Manual {
	r := assemble(c)
	r.manual, r.stop = true, func() {}
	r.retryWait = func(context.Context) bool { return retryWait() }
	r.ready.Store(true)
	return Manual{r}
}

// withTimeout is context.WithTimeout, except that it sets no deadline in a deterministic simulation
// (see Manual), which must not depend on machine load.
func (st *state) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if st.manual {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, timeout)
}

// RunDue runs one round of the leader's background work. It does nothing on a follower.
func (m Manual) RunDue(ctx context.Context) {
	if m.Log.Leadership().Leader {
		m.raiseLevel(ctx)
		m.dueRound(ctx)
		for ref := range m.view().TransitioningStores() {
			m.reconcileStore(ctx, ref)
		}
	}
}

// FlushUsage sends all of this node's pending key usage to the leader.
func (m Manual) FlushUsage(ctx context.Context) { m.reportUses(ctx, true) }

// inlineProposer returns the current term's proposer for a deterministic simulation (see Manual).
// That proposer commits each command on the caller's goroutine.
func (w *writer) inlineProposer() (*proposer, error) {
	l := w.Log.Leadership()
	if !l.Leader {
		return nil, eventlog.ErrNotLeader
	}
	if p := w.proposer.Load(); p != nil && p.term == l.Term {
		return p, nil
	}
	p := w.newProposer(l.Term)
	p.inline = true
	w.proposer.Store(p)
	return p, nil
}
