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

// Values of queryNodes's leadersOnly argument.
const (
	fromAllNodes = false
	fromLeaders  = true
)

// queryNodes concatenates the responses of the running nodes, or only of the leaders. It skips
// nodes that fail.
func queryNodes[T any](
	ctx context.Context, c *client.Client, leadersOnly bool, query func(*adminapi.Client, context.Context) ([]T, error),
) []T {
	responses := make([][]T, len(c.Layout.Regions))
	var wg sync.WaitGroup
	for i, region := range c.Layout.Regions {
		wg.Go(func() {
			group := raftGroupOf(ctx, c, region)
			ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
			defer cancel()
			for _, n := range group.Nodes {
				if n.State != view.Running || leadersOnly && n.Name != group.Leader {
					continue
				}
				if node, err := adminapi.Connect(c.Network, c.Dir, n.Name); err == nil {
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
func countDropped(m *message, attempts []adminapi.Attempt) (n int) {
	for _, a := range attempts {
		same := a.From == m.From && a.To == m.To && a.KeyID == m.Key && a.Name == m.Name
		if same && dropReasons[a.Result] != "" {
			n++
		}
	}
	return n
}

// withAttempts merges replication messages, given oldest first, with the nodes' attempts to send them.
// The result is newest first. Each message gets the NATS subject that it was last sent on and its number
// of failures, and each failed attempt becomes a row of its own in the state "dropped".
func withAttempts(messages []*message, attempts []adminapi.Attempt, links *linkStates) []*message {
	type messageID struct{ from, to, key, name string }
	slices.SortStableFunc(attempts, func(a, b adminapi.Attempt) int { return cmp.Compare(a.SentMillis, b.SentMillis) })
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
				Kind:    messageKind(a.Name),
				Subject: a.Subject,
				State:   messageDropped,
				Reason:  dropReasons[a.Result],
				Time:    adminapi.Time(a.SentMillis),
				Attempt: failures[id],
			})
		}
	}
	// Both lists are oldest first, so merge them from their ends.
	list := make([]*message, 0, len(messages)+len(dropped))
	for _, m := range slices.Backward(messages) {
		m = links.resolve(*m)
		id := messageID{m.From, m.To, m.Key, m.Name}
		m.Subject = subjects[messageID{m.From, m.To, m.Key, cmp.Or(m.carrier, m.Name)}]
		m.Failures = failures[id]
		m.Time = cmp.Or(m.Sent, m.Received).Time
		for len(dropped) > 0 && dropped[len(dropped)-1].Time >= m.Time {
			newest := len(dropped) - 1
			list = append(list, dropped[newest])
			dropped = dropped[:newest]
		}
		list = append(list, m)
	}
	slices.Reverse(dropped)
	return append(list, dropped...)
}

// listMessages lists replication messages, newest first, and the state of the links. The query can
// filter by "region", "key" and "state", and select a message by "name", "from" and "to".
func (ec *eventCache) listMessages(r inspectRequest) (any, error) {
	region := r.query.Get("region")
	state := r.query.Get("state")
	name := r.query.Get("name")
	from, to := r.query.Get("from"), r.query.Get("to")
	selectsKey := r.keyIDFilter()
	// Query all nodes, because former leaders have made attempts to send too.
	attempts := queryNodes(r.Context(), r.cluster, fromAllNodes, (*adminapi.Client).Attempts)
	return ec.snapshot(r, func(ei *eventIndex, links *linkStates, gaps []string) any {
		list := newListPage[*message](r.page)
		for _, m := range withAttempts(ei.messages, attempts, links) {
			inRegion := region == "" || m.From == region || m.To == region
			selected := name == "" || (m.Name == name && m.From == from && m.To == to)
			inState := state == "" || m.State == state
			if inRegion && selected && inState && selectsKey(m.Key) {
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
