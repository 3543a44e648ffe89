package region

import (
	"context"
	"errors"
	"iter"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/internal/journal"
)

// errNotExecuted means that a trial run of a request against an earlier state would have succeeded,
// and was stopped before it could change anything or generate key material.
var errNotExecuted = errors.New(
	"stale read simulation: the request would be accepted on an earlier state, but was not executed",
)

// pastState is the Region's state at an earlier log position: a snapshot with the latest records
// undone. Key material is never restored, so material that has been destroyed stays unusable.
type pastState struct {
	live    *Region
	rows    *rows.Overlay
	seq     uint64           // last log record that rows reflects
	entries []*journal.Entry // records that can still be undone, newest first
}

// withPast calls f with a rewindable copy of the state, starting at the last applied log record. It
// does not call f if the undo log has no entry at or before that record.
func (r *Region) withPast(ctx context.Context, f func(*pastState)) {
	applied := r.Store.Applied().Seq
	r.Store.View(func(snapshot rows.Reader) {
		// The snapshot may already include log records newer than applied. Wait until they are in
		// the undo log, then undo them so that the state's position is known exactly.
		if !r.awaitApplied(ctx, r.Store.Seq(), false) {
			return
		}
		p := &pastState{live: r, rows: rows.NewOverlay(snapshot), seq: applied, entries: r.Journal.Entries()}
		for len(p.entries) > 0 && p.entries[0].Seq > applied {
			p.undo()
		}
		if len(p.entries) > 0 {
			f(p)
		}
	})
}

// undo steps back by one log record.
func (p *pastState) undo() {
	p.entries[0].Undo(p.rows)
	p.seq, p.entries = p.entries[0].Seq-1, p.entries[1:]
}

// run executes a request with the usual handler on a throwaway Region that sees only this state. A
// write that the state would accept returns errNotExecuted.
func (p *pastState) run(
	ctx context.Context, generator Generator, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input,
) (any, error) {
	c := p.live.Config
	c.Store, c.Generator = pastStore{p.live.Store, p}, generator
	c.NewRelay, c.KeyManagers, c.GenerateID, c.Audit, c.Journal = nil, nil, nil, nil, nil
	r := assemble(c)
	r.clock, r.past = p.live.clock, true
	defer r.materials.clear()

	// Leave the real request's response headers and authorization decisions untouched.
	copied, auth := *call, *r.authRequestOf(call)
	auth.OnDecision = nil
	copied.Reply, copied.Auth = nil, &auth
	return r.serveHere(ctx, op, &copied, in)
}

// decideInPast evaluates a write against an earlier state without proposing it. It returns the
// error that the write would have received, or errNotExecuted if it would have succeeded.
func (w *writer) decideInPast(call *kmsapi.Call, pr *proposal) error {
	pr.facts = w.facts(call)
	pr.facts.HandoffTimeout = w.handoffTimeout()
	if err := pr.checkPrecondition(w.view()); err != nil {
		return err
	}
	if _, err := keyengine.Decide(w.view(), pr.facts, pr.command); err != nil {
		return err
	}
	return errNotExecuted
}

// pastStore presents a pastState as a Store.
type pastStore struct {
	Store
	past *pastState
}

func (s pastStore) Get(key []byte) ([]byte, bool) { return s.past.rows.Get(key) }

func (s pastStore) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return s.past.rows.Scan(prefix, after)
}

func (s pastStore) View(f func(rows.Reader))   { f(s) }
func (s pastStore) Seq() uint64                { return s.past.seq }
func (s pastStore) Applied() eventlog.Position { return eventlog.Position{Seq: s.past.seq} }

// noGenerator is a Generator that always fails, so that a trial run of a request stops before
// generating key material, which can take seconds.
type noGenerator struct{}

func (noGenerator) Generate(context.Context, string, string) (primitive.Material, error) {
	return primitive.Material{}, errNotExecuted
}
