package console

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestOverwritten(t *testing.T) {
	// records returns consecutive log records with the given terms.
	records := func(first uint64, terms ...uint64) (entries []adminapi.RaftEntry) {
		for i, term := range terms {
			entries = append(entries, adminapi.RaftEntry{Index: first + uint64(i), Term: term, Commands: 1})
		}
		return entries
	}
	for _, c := range []struct {
		name                string
		marked, before, now []adminapi.RaftEntry
		want                []uint64
	}{
		{name: "log grew", before: records(1, 2, 2), now: records(1, 2, 2, 3)},
		{name: "replaced and truncated", before: records(1, 2, 2, 2), now: records(1, 2, 3), want: []uint64{2, 3}},
		{name: "truncated but not yet replaced", before: records(1, 2, 2), now: records(1, 2), want: []uint64{2}},
		{name: "only a snapshot is left", before: records(1, 2, 2)},
		{name: "replaced by a lower term", before: records(1, 2, 4), now: records(1, 2, 3), want: []uint64{2}},
		{name: "too old to tell", before: records(1, 2, 2), now: records(50, 3, 3)},
		{name: "became corrupt", before: records(1, 2, 2), now: records(1, 2, 0)},
		{name: "mark stays", marked: records(2, 2), before: records(1, 2, 3), now: records(1, 2, 3, 3), want: []uint64{2}},
		{name: "a later leader restored it", marked: records(2, 2), before: records(1, 2), now: records(1, 2, 2, 4)},
	} {
		var got []uint64
		for _, e := range overwritten(nodeLog{RaftTail: adminapi.RaftTail{Entries: c.before}, Overwritten: c.marked}, c.now) {
			got = append(got, e.Index)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: overwritten entries = %v, want %v", c.name, got, c.want)
		}
	}
}

// A node whose disk was put back to an earlier copy lacks committed records, and receives them again.
func TestCommittedRecordIsNotOverwritten(t *testing.T) {
	entries := []adminapi.RaftEntry{
		{Index: 1, Term: 2, Commands: 1}, {Index: 2, Term: 2, Commands: 1}, {Index: 3, Term: 2, Commands: 1},
	}
	before := nodeLog{RaftTail: adminapi.RaftTail{Entries: entries, Commit: 2}}
	got := overwritten(before, entries[:1])
	if len(got) != 1 || got[0].Index != 3 {
		t.Errorf("overwritten entries = %+v, want only the uncommitted entry 3", got)
	}
}

func TestMessagesOfAGroupCommitShareAnArrow(t *testing.T) {
	x := newEventIndex()
	deliver := func(key string, receivedSeq uint64) {
		x.messages = append(x.messages, &message{
			From: "a", To: "b", Key: key, Name: "record 1.1", State: messageDelivered,
			Sent: &eventRef{Region: "a", Seq: 1}, Received: &eventRef{Region: "b", Seq: receivedSeq},
		})
	}
	deliver("not drawn", 1)
	deliver("k1", 2)
	deliver("k2", 2)
	deliver("k3", 3)

	l := raftLogs{Records: []loggedRecord{{Region: "a", Seq: 1}, {Region: "b", Seq: 2}, {Region: "b", Seq: 3}}}
	l.addMessages(x, &linkStates{})
	var got []string
	for _, m := range l.Messages {
		got = append(got, m.Key)
	}
	if want := []string{"k3", "k2"}; !slices.Equal(got, want) {
		t.Errorf("keys of the listed messages = %q, want %q", got, want)
	}
}

func TestRoleIsThatOfStatus(t *testing.T) {
	for _, c := range []struct {
		node           layout.Node
		reported, want string
	}{
		{layout.Node{Name: "a/1"}, adminapi.Leader, adminapi.Leader},
		{layout.Node{Name: "a/2"}, adminapi.Leader, adminapi.Follower},
		{layout.Node{Name: "a/3"}, adminapi.Nonvoter, adminapi.Nonvoter},
		{layout.Node{Name: "a/4", ReadReplica: true}, adminapi.Nonvoter, view.ReadReplica},
	} {
		if got := roleOf(c.node, c.reported, "a/1"); got != c.want {
			t.Errorf("role of %s = %q, want %q", c.node.Name, got, c.want)
		}
	}
}

func TestLogOfStoppedNode(t *testing.T) {
	_, c := newConsole(t)
	listed := c.Layout.Regions[0].Nodes[0]
	var node raftNode
	node.Name = listed.Name
	node.State = view.Stopped
	seen := nodeLog{RaftTail: adminapi.RaftTail{Commit: 7}, Current: true, raftID: listed.ID}
	w := logWatcher{lastView: raftLogs{Logs: map[string]nodeLog{node.Name: seen}}, confirmed: time.Unix(1000, 0)}

	got := w.readLog(t.Context(), c, node)
	if got.Commit != seen.Commit {
		t.Errorf("commit index = %d, want the last one seen, %d", got.Commit, seen.Commit)
	}
	if got.Current {
		t.Error("the log of a stopped node is marked as current")
	}
	if !got.LastSeen.Equal(w.confirmed) {
		t.Errorf("last seen at %v, want %v", got.LastSeen, w.confirmed)
	}

	seen.raftID = "predecessor"
	w.lastView.Logs[node.Name] = seen
	if got := w.readLog(t.Context(), c, node); got.Commit != 0 {
		t.Errorf("a replacement shows the commit index %d of its predecessor", got.Commit)
	}
}
