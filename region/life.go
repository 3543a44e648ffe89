package region

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine"
)

// life returns the Region's life (recovery epoch): the store's initial life, or a later one from
// the log.
func (st *state) life() uint64 { return max(st.Store.Life(), st.view().Life()) }

// Life returns the Region's life (recovery epoch), as applied on this node.
func (st *state) Life() uint64 { return st.life() }

// beginLife queues BeginLife as the term's first command if the Region's life (recovery epoch) is
// below Config.LeastLife. Going first keeps other commands from being decided on state that may
// have lost writes.
func (w *writer) beginLife(p *proposer) {
	if w.life() >= w.LeastLife {
		return
	}
	w.Logger.Warn("starting a new life (recovery epoch): multi-Region keys cannot change until the other Regions respond", "life", w.LeastLife, "before", w.life())
	p.queue <- &proposal{ // cannot block: the queue is new and empty
		command: keyengine.BeginLife{Life: w.LeastLife}, facts: w.systemFacts(), done: make(chan outcome, 1),
	}
}

// beginLifeAfter starts a life (recovery epoch) greater than the one that a peer Region remembers.
// It handles log loss that a peer detected and no operator declared.
func (r *Region) beginLifeAfter(ctx context.Context, remembered uint64) error {
	p, err := r.activeProposer()
	if err != nil {
		return err
	}
	return r.proposeInternal(ctx, p, keyengine.BeginLife{Life: remembered + 1}, nil)
}

// systemFacts returns the engine inputs for commands that the Region issues itself.
func (st *state) systemFacts() keyengine.Facts {
	return keyengine.Facts{Caller: systemPrincipal, HandoffTimeout: st.handoffTimeout(), Regions: st.regions(), SameBinary: st.SameBinary, Identify: st.identifyFunc}
}
