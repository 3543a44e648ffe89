// Package seeded controls the patched Go runtime that scripts/simgo builds, under which a seed decides
// everything that happens in a testing/synctest bubble: the order of goroutines, timers, select cases
// and map keys, and all random numbers.
//
// Only the first bubble of a process is reproducible, because it changes caches and other global state.
package seeded

import (
	"runtime"
	_ "unsafe" // for go:linkname
)

// control and Decision must match their counterparts in scripts/simgo/add/runtime.go.txt.
type control struct {
	armed       bool
	seed        uint64
	decisions   uint64
	fingerprint uint64
	trace       []Decision
}

// A Decision is the scheduler's choice of the goroutine that runs next.
type Decision struct {
	Goroutine uint32 // in order of creation
	Runnable  uint32 // the number of goroutines to choose from
	Now       int64  // virtual time, in nanoseconds since 1970
	Draws     uint64 // random numbers drawn so far
	Start     uint64 // address of the goroutine's function
}

// patch is nil unless the patched runtime defines it.
//
//go:linkname patch runtime.meridianSimulator
var patch *control

// Available reports whether this program has the patched runtime.
func Available() bool { return patch != nil }

// Arm seeds the next bubble, and keeps up to traced of its decisions. It requires [Available].
func Arm(seed uint64, traced int) {
	runtime.GOMAXPROCS(1)
	*patch = control{armed: true, seed: seed, trace: make([]Decision, traced)}
}

// Fingerprint returns a hash of all decisions so far, and their number.
func Fingerprint() (sum, decisions uint64) { return patch.fingerprint, patch.decisions }

// Trace returns the decisions that were kept.
func Trace() []Decision { return patch.trace[:min(patch.decisions, uint64(len(patch.trace)))] }
