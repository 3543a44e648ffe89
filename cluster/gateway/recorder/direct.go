package recorder

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file counts the requests that clients send to the nodes' own ports during a recording. Reads leave no trace
// in a log, so the count comes from the nodes' statuses. It lacks what a node received just before it stopped.

// A nodeRun identifies one run of a node, whose counters start at zero.
type nodeRun struct {
	name      string
	startedAt int64
}

// statuses returns the statuses of a Region's nodes, and counts the direct requests that are new in them.
func (m *monitor) statuses(ctx context.Context, c *client.Client, region *layout.Region) map[string]adminapi.Status {
	statuses := c.Statuses(ctx, region)
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, s := range statuses {
		if s.Paused {
			continue
		}
		run := nodeRun{name, s.StartedAt}
		counted, seen := m.directCounted[run]
		olderThanRecording := m.rec.Time(time.UnixMilli(s.StartedAt)) <= 0
		if !seen && olderThanRecording {
			counted = s.DirectRequests
		}
		m.directCounted[run] = max(counted, s.DirectRequests) // statuses can overtake each other
		m.direct += m.directCounted[run] - counted
	}
	return statuses
}

// markDirectRequests records the count. m.mu must be held.
func (m *monitor) markDirectRequests() {
	if m.direct > 0 {
		m.rec.AddMark(history.Mark{Text: "requests went to a node's own port", At: m.rec.Now(), Direct: m.direct})
	}
}
