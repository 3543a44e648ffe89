// Package memlog is an in-process fake of a Raft group, for testing code that uses an eventlog.Log.
//
// It honors the eventlog.Log contract and injects faults on demand: leader loss, a deposed leader
// that still believes it leads, lagging followers, and ambiguous appends that were committed, were
// lost, or commit later. It keeps all entries in memory and has no snapshots, membership changes or
// timers.
//
// Call [New], elect a leader with [Group.Elect], and append through that node. The methods of
// [Group] inject specific faults, and [Group.FailRandomly] injects random ones.
//
// The package starts no goroutines: each call returns after the state machines have applied its
// entries.
package memlog
