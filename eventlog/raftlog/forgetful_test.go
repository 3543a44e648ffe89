package raftlog_test

import (
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// forgetful is a deliberately buggy state machine that does not persist its applied index, so it
// applies entries a second time after a restart.
type forgetful struct {
	statedb.Store
	index uint64
}

// Applied implements eventlog.StateMachine.
func (f *forgetful) Applied() eventlog.Position {
	return eventlog.Position{Index: f.index, Term: f.Store.Applied().Term, Seq: f.Store.Applied().Seq}
}

// Apply implements eventlog.StateMachine. It renumbers entries to defeat the store's duplicate
// detection.
func (f *forgetful) Apply(entries []eventlog.Entry) []eventlog.Result {
	var results []eventlog.Result
	for _, e := range entries {
		at := f.Store.Applied()
		if e.Index > f.index {
			f.index = e.Index
			results = append(results, f.Store.Apply([]eventlog.Entry{renumber(e, at)})...)
			continue
		}
		results = append(results, eventlog.Result{Seq: at.Seq})
	}
	return results
}

// renumber returns e rewritten to directly follow the position at, in a term no lower than at.Term.
func renumber(e eventlog.Entry, at eventlog.Position) eventlog.Entry {
	moved := eventlog.Entry{Index: at.Index + 1, Term: max(e.Term, at.Term)}
	if e.Data == nil {
		return moved
	}
	raw, _, err := logtest.Counters{}.Split(e.Data)
	if err != nil {
		panic(err)
	}
	record, err := logtest.Counters{}.Decode(raw)
	if err != nil {
		panic(err)
	}
	if record.Term == e.Term { // a record with a mismatched term must remain stale
		record.Term = moved.Term
	}
	moved.Data = logtest.Framed(canonical.Marshal(record))
	return moved
}
