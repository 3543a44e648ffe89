package raftlog_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// The follower has applied entries 1 to 8 of term 3.
func TestFollowerStopsIfLeaderLacksAppliedEntry(t *testing.T) {
	send := func(term, prevIndex, prevTerm, last uint64, change func(*raft.AppendEntriesRequest)) func(*fakeLeader) {
		return func(l *fakeLeader) {
			request := l.request(term, prevIndex, last)
			request.PrevLogTerm = prevTerm
			if change != nil {
				change(request)
			}
			_ = l.from.AppendEntries("n2", l.to, request, new(raft.AppendEntriesResponse))
		}
	}
	toNoop := func(request *raft.AppendEntriesRequest) { request.Entries[0].Type = raft.LogNoop }
	for name, c := range map[string]struct {
		rpc   func(*fakeLeader)
		stops bool
	}{
		"entry of a later term":       {send(4, 5, 3, 6, nil), true},
		"other entry of the term":     {send(3, 5, 3, 6, toNoop), true},
		"previous entry, later term":  {send(4, 7, 4, 7, nil), true},
		"previous entry, older term":  {send(4, 9, 2, 9, nil), true},
		"snapshot of a shorter log":   {func(l *fakeLeader) { _ = l.beginSnapshot(4, 7).finish() }, true},
		"repeated entries":            {send(3, 5, 3, 8, nil), false},
		"entries of a deposed leader": {send(2, 5, 2, 8, nil), false},
		"entries of the next leader":  {send(4, 8, 3, 10, nil), false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var fatal error
				l := newFakeLeader(t, func(c *raftlog.Config) { c.Fatal = func(err error) { fatal = err } })
				l.entries(3, 0, 0, 8, 8)
				synctest.Wait()
				c.rpc(l)
				synctest.Wait()
				if stopped := errors.Is(fatal, eventlog.ErrContradicted); stopped != c.stops {
					t.Errorf("the fatal error is %v, want a contradiction: %t", fatal, c.stops)
				}
				var kept raft.Log
				if err := l.disk.GetLog(8, &kept); err != nil || kept.Term != 3 {
					t.Errorf("entry 8 has term %d, want 3: %v", kept.Term, err)
				}
			})
		})
	}
}
