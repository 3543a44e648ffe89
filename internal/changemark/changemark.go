// Package changemark tells a process that files have changed, at the cost of one memory read.
//
// A node that is paused with SIGSTOP misses the requests that announce new faults. After SIGCONT, all of its threads
// run at once, so neither a request nor a signal handler reaches it before it sends something. The node therefore maps
// a small file, the mark, into its memory. Whoever changes the faults during the pause overwrites the mark, and the
// node compares it before each use of the faults.
package changemark

import (
	"sync"
	"sync/atomic"
)

// A Follower keeps a copy of a file current. A nil Follower does nothing.
type Follower struct {
	mark   *atomic.Uint64
	reload func()

	mu   sync.Mutex    // held during reload, so that no caller proceeds with the old copy
	seen atomic.Uint64 // the mark before the latest reload
}

// Follow returns a Follower that calls reload after each change of mark, beginning with one from zero.
func Follow(mark *atomic.Uint64, reload func()) *Follower {
	return &Follower{mark: mark, reload: reload}
}

// CatchUp returns once the copy is at least as new as the mark.
func (f *Follower) CatchUp() {
	if f == nil || f.mark.Load() == f.seen.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	mark := f.mark.Load()
	if mark != f.seen.Load() {
		f.reload()
		f.seen.Store(mark)
	}
}
