package console

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication"
)

// addSenders sets the Sender of each message for which there is evidence.
//
// Only a leader sends, but no log says which node led when. The current leader sends what is pending, and has sent
// whatever an entry of its own term caused. For an older entry, the evidence is the previous view, or else a
// running node's memory of its attempts.
func (l *raftLogs) addSenders(previous []*message, attemptsOf func(node string) []adminapi.Attempt) {
	for _, g := range l.Groups {
		var leaderTerm uint64
		attempts := map[string]func() []adminapi.Attempt{} // by running node; each is read at most once
		for _, n := range g.Nodes {
			if n.Name == g.Leader {
				leaderTerm = n.Term
			}
			if n.State == view.Running {
				attempts[n.Name] = sync.OnceValue(func() []adminapi.Attempt { return attemptsOf(n.Name) })
			}
		}

		for _, m := range l.Messages {
			if m.From != g.Region || m.Sent == nil {
				continue
			}
			if m.State == messagePending || m.Sent.Term == leaderTerm {
				m.Sender = g.Leader
				continue
			}
			m.Sender = previousSender(m, previous)
			if m.Sender == "" {
				m.Sender = acknowledgedSender(m, attempts)
			}
		}
	}
}

// previousSender returns the sender of the delivered message m, if it was already known to be delivered.
func previousSender(m *message, previous []*message) string {
	i := slices.IndexFunc(previous, func(other *message) bool {
		return other.Received != nil && *other.Received == *m.Received && other.Name == m.Name
	})
	if i < 0 {
		return ""
	}
	return previous[i].Sender
}

// acknowledgedSender returns the node with the last acknowledged attempt to send m before m was applied. Later attempts
// do not count, because a new leader resends what its predecessor has delivered.
func acknowledgedSender(m *message, attempts map[string]func() []adminapi.Attempt) (sender string) {
	name := cmp.Or(m.carrier, m.Name)
	var latest int64
	for node, read := range attempts {
		for _, a := range read() {
			same := a.To == m.To && a.KeyID == m.Key && a.Name == name
			if !same || a.Result != replication.AttemptAcknowledged {
				continue
			}
			if a.SentMillis >= latest && adminapi.Time(a.SentMillis) <= m.Received.Time {
				sender = node
				latest = a.SentMillis
			}
		}
	}
	return sender
}

// readAttempts returns a node's recent attempts to send messages, or nil if it does not respond.
func readAttempts(ctx context.Context, c *client.Client, name string) []adminapi.Attempt {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return nil
	}
	attempts, _ := node.Attempts(ctx)
	return attempts
}
