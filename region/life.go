package region

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine"
)

// life returns the Region's life, a recovery epoch that increases when the Region loses part of its
// log. It is the store's initial value unless the log has raised it.
func (st *state) life() uint64 { return max(st.Store.Life(), st.view().Life()) }

// Life returns the Region's life (recovery epoch), as applied on this node.
func (st *state) Life() uint64 { return st.life() }

// beginLife starts a new life (recovery epoch) if the Region's is below Config.LeastLife. It queues
// the command as the first of the Raft term, so that no other command runs on state that may have
// lost writes.
func (w *writer) beginLife(p *proposer) {
	if w.life() >= w.LeastLife {
		return
	}
	w.Logger.Warn("starting a new life (recovery epoch): "+
		"multi-Region keys cannot change until the other Regions respond",
		"life", w.LeastLife, "before", w.life())
	p.queue <- &proposal{ // cannot block: the queue is new and empty
		command: keyengine.BeginLife{Life: w.LeastLife}, facts: w.systemFacts(), done: make(chan outcome, 1),
	}
}

// awaitLife waits until this node has applied the start of the life that Config.LeastLife requires.
func (r *Region) awaitLife(ctx context.Context) error {
	for r.life() < r.LeastLife && ctx.Err() == nil {
		sleep(ctx, leaderRetryDelay)
	}
	return ctx.Err()
}

// beginLifeAfter raises this Region's life (recovery epoch) above remembered, the value that a peer
// Region last saw for it. It is used when a peer, rather than an operator, detects that this Region
// lost part of its log.
func (r *Region) beginLifeAfter(ctx context.Context, remembered uint64) error {
	p, err := r.activeProposer()
	if err != nil {
		return err
	}
	return r.proposeInternal(ctx, p, keyengine.BeginLife{Life: remembered + 1}, nil)
}

// systemFacts returns the engine inputs for commands that the Region issues itself.
func (st *state) systemFacts() keyengine.Facts {
	lag := st.Replication.Current().Lag
	return keyengine.Facts{
		Caller: systemPrincipal, Regions: st.regions(), SameBinary: st.SameBinary, Identify: st.identifyFunc,
		HandoffTimeout: st.handoffTimeout(), DeletionDelay: lag.DeletionDelay(st.Place.Region).Milliseconds(),
	}
}
