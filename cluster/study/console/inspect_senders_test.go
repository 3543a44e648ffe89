package console

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication"
)

func TestSenderOfMessage(t *testing.T) {
	const leaderTerm = 3
	received := &eventRef{Region: "b", Seq: 1, Time: adminapi.Time(2000)}
	attempt := func(name string, millis int64, result replication.AttemptResult) []adminapi.Attempt {
		a := replication.Attempt{SentMillis: millis, To: "b", KeyID: "k", Name: name, Result: result}
		return []adminapi.Attempt{{Attempt: a}}
	}
	acknowledged := attempt("record 1.1", 1000, replication.AttemptAcknowledged)
	for _, c := range []struct {
		name     string
		term     uint64 // of the entry that caused the message
		pending  bool
		previous *message
		attempts map[string][]adminapi.Attempt
		want     string
	}{
		{name: "entry of the leader's term", term: leaderTerm, want: "a/1"},
		{name: "pending", term: 2, pending: true, want: "a/1"},
		{name: "no evidence", term: 2},
		{name: "former leader", term: 2, attempts: map[string][]adminapi.Attempt{"a/2": acknowledged}, want: "a/2"},
		{name: "successor", term: 2, want: "a/1", attempts: map[string][]adminapi.Attempt{
			"a/1": attempt("record 1.1", 1500, replication.AttemptAcknowledged),
			"a/2": acknowledged,
		}},
		{name: "resent, lost or another message", term: 2, attempts: map[string][]adminapi.Attempt{
			"a/1": attempt("record 1.1", 3000, replication.AttemptAcknowledged),
			"a/2": append(attempt("record 1.1", 1000, replication.AttemptNoResponse),
				attempt("record 1.2", 1000, replication.AttemptAcknowledged)...),
		}},
		{
			name: "seen before it died", term: 2, want: "a/3",
			previous: &message{Name: "record 1.1", Received: received, Sender: "a/3"},
		},
		{name: "was pending when it died", term: 2, previous: &message{Name: "record 1.1", Sender: "a/3"}},
	} {
		m := &message{From: "a", To: "b", Key: "k", Name: "record 1.1", State: messageDelivered, Received: received}
		m.Sent = &eventRef{Region: "a", Seq: 1, raftEntryID: raftEntryID{Term: c.term}}
		if c.pending {
			m.State = messagePending
			m.Received = nil
		}
		var previous []*message
		if c.previous != nil {
			previous = append(previous, c.previous)
		}
		l := raftLogs{Messages: []*message{m}, Groups: []raftGroup{{Region: "a", Leader: "a/1", Nodes: []raftNode{
			{Name: "a/1", State: view.Running, Term: leaderTerm},
			{Name: "a/2", State: view.Running, Term: leaderTerm},
			{Name: "a/3", State: view.Stopped},
		}}}}

		l.addSenders(previous, func(node string) []adminapi.Attempt { return c.attempts[node] })
		if m.Sender != c.want {
			t.Errorf("%s: sender = %q, want %q", c.name, m.Sender, c.want)
		}
	}
}
