package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/replication"
)

// queryNodes concatenates the responses of the running nodes, or only of the leaders. It skips
// nodes that fail.
func queryNodes[T any](
	ctx context.Context, c *client.Client, leadersOnly bool, query func(*control.Client, context.Context) ([]T, error),
) []T {
	responses := make([][]T, len(c.File.Regions))
	var wg sync.WaitGroup
	for i, region := range c.File.Regions {
		wg.Go(func() {
			group := raftGroupOf(ctx, c, region)
			ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
			defer cancel()
			for _, n := range group.Nodes {
				if n.State != view.Running || leadersOnly && n.Name != group.Leader {
					continue
				}
				if node, err := control.Connect(c.Network, c.Dir, n.Name); err == nil {
					response, _ := query(node, ctx)
					responses[i] = append(responses[i], response...)
				}
			}
		})
	}
	wg.Wait()
	return append([]T{}, slices.Concat(responses...)...)
}

// dropReasons explains the results of a failed attempt.
var dropReasons = map[replication.AttemptResult]string{
	replication.AttemptNoResponse:  "lost in transit: no acknowledgment arrived",
	replication.AttemptUnreachable: "lost in transit: the receiver's leader was unreachable",
	replication.AttemptRejected:    "the receiver rejected it",
}

// countDropped returns the number of dropped attempts to send m.
func countDropped(m *message, attempts []control.Attempt) (n int) {
	for _, a := range attempts {
		same := a.From == m.From && a.To == m.To && a.KeyID == m.Key && a.Name == m.Name
		if same && dropReasons[a.Result] != "" {
			n++
		}
	}
	return n
}

// withAttempts lists the messages newest first, with the NATS subject that each was last sent on,
// and with a dropped message for each attempt that failed. The messages are oldest first.
func withAttempts(messages []*message, attempts []control.Attempt, links *linkStates) []*message {
	type messageID struct{ from, to, key, name string }
	slices.SortStableFunc(attempts, func(a, b control.Attempt) int { return cmp.Compare(a.SentMillis, b.SentMillis) })
	subjects, failures := map[messageID]string{}, map[messageID]int{}
	var dropped []*message
	for _, a := range attempts {
		id := messageID{a.From, a.To, a.KeyID, a.Name}
		subjects[id] = a.Subject
		if a.Result != replication.AttemptAcknowledged {
			failures[id]++
			dropped = append(dropped, &message{
				From:    a.From,
				To:      a.To,
				Key:     a.KeyID,
				Name:    a.Name,
				Subject: a.Subject,
				State:   messageDropped,
				Reason:  dropReasons[a.Result],
				Time:    control.Time(a.SentMillis),
				Attempt: failures[id],
			})
		}
	}
	list := make([]*message, 0, len(messages)+len(dropped))
	for _, m := range slices.Backward(messages) {
		m = links.resolve(*m)
		id := messageID{m.From, m.To, m.Key, m.Name}
		m.Subject = subjects[id]
		m.Failures = failures[id]
		m.Time = cmp.Or(m.Sent, m.Received).Time
		for ; len(dropped) > 0 && dropped[len(dropped)-1].Time >= m.Time; dropped = dropped[:len(dropped)-1] {
			list = append(list, dropped[len(dropped)-1])
		}
		list = append(list, m)
	}
	slices.Reverse(dropped)
	return append(list, dropped...)
}

// listMessages lists replication messages, newest first, and the state of the links.
func (ec *eventCache) listMessages(r inspectRequest) (any, error) {
	region := r.query.Get("region")
	state := r.query.Get("state")
	name := r.query.Get("name")
	from, to := r.query.Get("from"), r.query.Get("to")
	key, err := r.keyIDFilter()
	if err != nil {
		return nil, err
	}
	// Former leaders have attempts too.
	attempts := queryNodes(r.Context(), r.cluster, false, (*control.Client).Attempts)
	return ec.snapshot(r, func(x *eventIndex, links *linkStates, gaps []string) any {
		list := newListPage[*message](r.page)
		for _, m := range withAttempts(x.messages, attempts, links) {
			switch {
			case region != "" && m.From != region && m.To != region, !strings.Contains(m.Key, key):
			case name != "" && (m.Name != name || m.From != from || m.To != to), state != "" && m.State != state:
			default:
				list.add(m)
			}
		}
		return struct {
			listPage[*message]
			*linkStates
			Gaps []string `json:"gaps"`
		}{list, links, gaps}
	})
}
