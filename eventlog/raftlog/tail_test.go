package raftlog_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// tail returns at most four entries of the follower's log.
func (l *fakeLeader) tail(maxBytes int) raftlog.Tail {
	l.t.Helper()
	synctest.Wait()
	tail, err := l.log.Tail(math.MaxUint64, 4, maxBytes)
	if err != nil {
		l.t.Fatal(err)
	}
	return tail
}

func TestTail(t *testing.T) {
	for _, c := range []struct {
		name string
		send func(*fakeLeader)
		want string // entries are INDEX/TERM
	}{
		{"long log", func(l *fakeLeader) {
			l.entries(appendArgs{term: 3, last: 20, commit: 18})
		}, "snapshot 0, commit 18, applied 18: 17/3 18/3 19/3 20/3"},
		{"overwritten entries", func(l *fakeLeader) {
			l.entries(appendArgs{term: 2, last: 5, commit: 2})
			l.entries(appendArgs{term: 3, prev: 2, prevTerm: 2, last: 3, commit: 2})
		}, "snapshot 0, commit 2, applied 2: 1/2 2/2 3/3"},
		{"only a snapshot", (*fakeLeader).snapshot, "snapshot 5, commit 5, applied 5:"},
		{"stale entries after a snapshot", func(l *fakeLeader) {
			l.entries(appendArgs{term: 2, last: 7})
			l.snapshot()
		}, "snapshot 5, commit 5, applied 5: 6/2 7/2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				c.send(l)
				tail := l.tail(1 << 20)
				var got strings.Builder
				fmt.Fprintf(&got, "snapshot %d, commit %d, applied %d:", tail.Snapshot, tail.Commit, tail.Applied)
				for _, e := range tail.Entries {
					fmt.Fprintf(&got, " %d/%d", e.Index, e.Term)
				}
				if got.String() != c.want {
					t.Errorf("tail = %q, want %q", &got, c.want)
				}
			})
		})
	}
}

func TestTailStopsAtByteLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.entries(appendArgs{term: 3, last: 20, commit: 20})
		if n := len(l.tail(1).Entries); n != 1 {
			t.Errorf("got %d entries, want 1", n)
		}
	})
}

func TestTailReportsCorruptEntryWithoutStopping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.entries(appendArgs{term: 3, last: 5, commit: 5})
		synctest.Wait()
		if err := l.disk.StoreLog(&raft.Log{Index: 5, Term: 3, Data: []byte("no checksum")}); err != nil {
			t.Fatal(err)
		}
		if got := l.tail(1 << 20).Corrupt; !slices.Equal(got, []uint64{5}) {
			t.Errorf("corrupt entries = %v, want [5]", got)
		}
		l.entries(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 6, commit: 6})
		if got := l.tail(1 << 20).Applied; got != 6 {
			t.Errorf("the node then applied up to entry %d, want 6", got)
		}
	})
}
