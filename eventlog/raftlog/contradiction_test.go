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
	send := func(a appendArgs, change func(*raft.AppendEntriesRequest)) func(*fakeLeader) {
		return func(l *fakeLeader) {
			request := l.request(a)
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
		"entry of a later term":       {send(appendArgs{term: 4, prev: 5, prevTerm: 3, last: 6}, nil), true},
		"other entry of the term":     {send(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 6}, toNoop), true},
		"previous entry, later term":  {send(appendArgs{term: 4, prev: 7, prevTerm: 4, last: 7}, nil), true},
		"previous entry, older term":  {send(appendArgs{term: 4, prev: 9, prevTerm: 2, last: 9}, nil), true},
		"snapshot of a shorter log":   {func(l *fakeLeader) { _ = l.startSnapshot(eventlog.Position{Term: 4, Index: 7}).finish() }, true},
		"repeated entries":            {send(appendArgs{term: 3, prev: 5, prevTerm: 3, last: 8}, nil), false},
		"entries of a deposed leader": {send(appendArgs{term: 2, prev: 5, prevTerm: 2, last: 8}, nil), false},
		"entries of the next leader":  {send(appendArgs{term: 4, prev: 8, prevTerm: 3, last: 10}, nil), false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var fatal error
				l := newFakeLeader(t, func(c *raftlog.Config) { c.Fatal = func(err error) { fatal = err } })
				l.entries(appendArgs{term: 3, last: 8, commit: 8})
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
