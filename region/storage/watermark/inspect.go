package watermark

import (
	"errors"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// The errors of [Inspect] for files that lack the node's watermark. ErrOtherRun wraps ErrRolledBack.
var (
	ErrRolledBack = errors.New("a copy of its files was put back, which can lack acknowledged writes")
	ErrOtherRun   = fmt.Errorf("its event log is not the one that it last ran with: %w", ErrRolledBack)
)

// Inspect is like raftlog.Inspect, and also checks that the files have own, the node's watermark. cfg.StateMachine must
// be the state that statedb passes to a Precheck.
func Inspect(cfg raftlog.Config, own Mark, domain statedb.Domain) error {
	if err := raftlog.Inspect(cfg); err != nil {
		return err
	}
	state := cfg.StateMachine.(Log)
	if own.Contradicts(state) {
		return ErrOtherRun
	}
	meta := state.Meta()
	if meta.Index >= own.Index {
		return nil
	}

	// The state is not synced, so after a crash only the Raft log has the rest.
	r := &replay{StateMachine: cfg.StateMachine, domain: domain, at: markOf(&meta), until: own.Index}
	if err := raftlog.Replay(cfg.Dir, r); fileerr.Inaccessible(err) {
		return err
	}
	if r.err != nil {
		return r.err
	}
	if r.at != own {
		return fmt.Errorf("the node had applied entry %d, which its Raft log lacks: %w", own.Index, ErrRolledBack)
	}
	return nil
}

// replay is a state machine that only computes the watermark which a node would have at the index until.
type replay struct {
	eventlog.StateMachine
	domain statedb.Domain
	at     Mark
	until  uint64
	err    error
}

// Restore does nothing, because the inspection has restored the latest snapshot.
func (*replay) Restore(io.Reader) error { return nil }

func (r *replay) Applied() eventlog.Position {
	return eventlog.Position{Index: r.at.Index, Term: r.at.Term, Seq: r.at.Seq}
}

func (r *replay) Apply(entries []eventlog.Entry) []eventlog.Result {
	for _, e := range entries {
		if r.err == nil && r.at.Index < e.Index && e.Index <= r.until {
			r.err = r.apply(e)
		}
	}
	return make([]eventlog.Result, len(entries))
}

func (r *replay) apply(e eventlog.Entry) error {
	r.at.Index, r.at.Term = e.Index, e.Term
	if e.Data == nil {
		return nil
	}
	raw, _, err := r.domain.Split(e.Data)
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
	}
	record, err := r.domain.Decode(raw)
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.Index, err)
	}
	if record.Term == e.Term { // see eventlog.ErrStale
		r.at.Seq++
		r.at.Chain = statedb.ChainNext(r.at.Chain, raw)
	}
	return nil
}
