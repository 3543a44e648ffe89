package region

import (
	"context"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine"
)

// life is the store's initial value unless the log has raised it.
func (st *state) life() uint64 { return max(st.Store.Life(), st.view().Life()) }

// Life returns the Region's life, as applied on this node.
func (st *state) Life() uint64 { return st.life() }

// beginLife starts a new life if the Region's is below Config.MinLife, or finishes a start that the
// previous leader may have left incomplete. It queues the command as the first of the Raft term, so that no other
// command runs on state that may have lost writes.
func (w *writer) beginLife(p *proposer) {
	command := keyengine.BeginLife{Life: w.MinLife}
	switch {
	case w.life() < w.MinLife:
		w.Logger.Warn("starting a new life (recovery epoch): "+
			"multi-Region keys cannot change until the other Regions respond",
			"life", w.MinLife, "before", w.life())
	case w.LastRecord != nil && leavesKeysToRecover(w.LastRecord()):
		command.Continues = true
	default:
		return
	}
	p.queue <- &proposal{command: command, facts: w.systemFacts(), done: make(chan outcome, 1)} // the queue is empty
}

// leavesKeysToRecover reports whether record, which may be nil, ends with a BeginLife that another had to follow.
func leavesKeysToRecover(record *eventlog.Record) bool {
	if record == nil || len(record.Commands) == 0 {
		return false
	}
	last := record.Commands[len(record.Commands)-1]
	return last.Operation == keyengine.BeginLife{}.Operation() && last.Events >= keyengine.RecoveryPageSize
}

// continuation returns the proposal that must directly follow the batch's last one, or nil; see keyengine.BeginLife.
func (b *batch) continuation() *proposal {
	last := len(b.proposals) - 1
	rest, ok := b.results[last].reply.(keyengine.BeginLife)
	if !ok {
		return nil
	}
	return &proposal{command: rest, facts: b.proposals[last].facts, done: make(chan outcome, 1)}
}

// awaitLife waits until this node has applied the start of the life that Config.MinLife requires.
func (r *Region) awaitLife(ctx context.Context) error {
	for r.life() < r.MinLife && ctx.Err() == nil {
		wake.Sleep(ctx, leaderRetryDelay)
	}
	return ctx.Err()
}

// beginLifeAfter raises this Region's life above remembered, the value that a peer
// Region last saw for it. It is used when a peer, rather than an operator, detects that this Region
// lost part of its log.
func (r *Region) beginLifeAfter(ctx context.Context, lifeSeenByPeer uint64) error {
	p, err := r.activeProposer()
	if err != nil {
		return err
	}
	return r.proposeInternal(ctx, p, keyengine.BeginLife{Life: lifeSeenByPeer + 1}, nil)
}

// systemFacts returns the engine inputs for commands that the Region issues itself.
func (st *state) systemFacts() keyengine.Facts {
	lag := st.Replication.Current().Lag
	return keyengine.Facts{
		Caller: systemPrincipal, Regions: st.regions(), Identify: st.identifyFunc,
		HandoffTimeout: st.handoffTimeout(), DeletionDelay: lag.DeletionDelay(st.Place.Region).Milliseconds(),
	}
}
