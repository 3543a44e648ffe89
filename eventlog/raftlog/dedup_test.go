package raftlog

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// recordingPipeline records the AppendEntries RPCs that reach the follower.
type recordingPipeline struct {
	raft.AppendPipeline
	sent []uint64 // commit index of each RPC
}

func (l *recordingPipeline) AppendEntries(args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	l.sent = append(l.sent, args.LeaderCommitIndex)
	return nil, nil
}

// TestDedupPipeline checks that new entries and commit indexes are sent immediately, and that most
// repeats are dropped.
func TestDedupPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := new(recordingPipeline)
		p := &dedupPipeline{AppendPipeline: l, interval: time.Millisecond}
		send := func(after time.Duration, commit uint64, entries ...*raft.Log) {
			t.Helper()
			time.Sleep(after)
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{LeaderCommitIndex: commit, Entries: entries}, nil); err != nil {
				t.Error(err)
			}
		}
		expectSent := func(what string, commits ...uint64) {
			t.Helper()
			if !slices.Equal(l.sent, commits) {
				t.Errorf("%s: sent commit indexes %d, want %d", what, l.sent, commits)
			}
			l.sent = nil
		}
		send(time.Millisecond, 7)
		expectSent("the first message", 7)
		send(time.Millisecond, 7, new(raft.Log))
		expectSent("an entry", 7)
		send(time.Millisecond, 8)
		expectSent("new commit index", 8)
		for range 2*resendEvery + 1 {
			send(time.Millisecond, 8)
		}
		expectSent("unchanged commit index", 8, 8)
		send(time.Millisecond, 9)
		send(0, 9)
		expectSent("back-to-back RPCs", 9, 9) // back-to-back RPCs, as during a leadership transfer
		send(time.Millisecond, 9)
		send(0, 9)
		expectSent("back-to-back RPC after a dropped one", 9)
	})
}
