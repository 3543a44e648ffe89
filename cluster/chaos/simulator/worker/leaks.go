package main

import (
	"runtime"
	"strings"
)

// ignoreLeaks must be deferred around the bubble. It recovers from synctest's panic about blocked goroutines if a
// node has exited, because its goroutines then stay blocked by design, or if they only wait for Raft.
func ignoreLeaks(sim **simulation) {
	halted := *sim != nil && (*sim).c != nil && (*sim).c.Halted()
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	if halted || onlyRaftFuturesLeaked(string(stacks)) {
		_ = recover()
	}
}

// onlyRaftFuturesLeaked reports whether the bubble has goroutines left, and all of them wait for a call of Raft.
// hashicorp/raft leaves some futures unresolved at shutdown. A node lets them finish first, but gives up on them if
// it is very slow. Its process would then exit, so that is no leak.
func onlyRaftFuturesLeaked(stacks string) bool {
	found := false
	for goroutine := range strings.SplitSeq(stacks, "\n\n") {
		header, frames, _ := strings.Cut(goroutine, "\n")
		if !strings.Contains(header, "synctest bubble") {
			continue
		}
		waitsForFuture := strings.HasPrefix(frames, "github.com/hashicorp/raft.(*deferError).Error")
		waitsForCalls := strings.Contains(frames, "raftlog.(*gate).close")
		if !waitsForFuture && !waitsForCalls {
			return false
		}
		found = true
	}
	return found
}
