package seeded

import (
	"context"
	"runtime"
	"runtime/pprof"
	"unsafe"
)

// lockHook is nil unless the patched package sync defines it; see scripts/simgo/add/sync.go.txt.
//
//go:linkname lockHook sync.meridianLockHook
var lockHook *func()

// A Group is a goroutine that has called [NewGroup], and the goroutines that it starts afterwards, directly or not.
type Group struct{ labels unsafe.Pointer }

// NewGroup puts the calling goroutine into a new group. Profiles show the name as the label "group".
func NewGroup(name string) Group {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("group", name)))
	return Group{profileLabels()}
}

// profileLabels returns the profiler labels of the calling goroutine, which new goroutines inherit.
//
//go:linkname profileLabels runtime/pprof.runtime_getProfLabel
func profileLabels() unsafe.Pointer

// ObserveLocks makes each goroutine of a group call f before it locks a sync.Mutex or sync.RWMutex. The argument
// caller is the name of the function that locks. f may sleep, but must not lock. A nil f ends the calls.
// ObserveLocks requires [Available], and only goroutines of the seeded bubble may be in a group.
func ObserveLocks(f func(g Group, caller string)) {
	if f == nil {
		*lockHook = nil
		return
	}
	names := map[uintptr]string{} // needs no lock, because the bubble runs one goroutine at a time
	*lockHook = func() {
		g := Group{profileLabels()}
		if g.labels == nil {
			return
		}
		const skip = 3 // runtime.Callers, this function and Lock
		var pc [1]uintptr
		runtime.Callers(skip, pc[:])
		name, known := names[pc[0]]
		if !known {
			frame, _ := runtime.CallersFrames([]uintptr{pc[0]}).Next()
			name = frame.Function
			names[pc[0]] = name
		}
		f(g, name)
	}
}
