package forward

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// allClocksQuery asks pathClock for [Clocks]. A node of an earlier release ignores it, and responds with a number.
const allClocksQuery = "all"

// Clocks holds a node's readings for a vote on the time. A time is zero if it is unknown.
type Clocks struct {
	Node string    `json:"node"`
	Wall time.Time `json:"wall"` // the source of Region time
	// Kept is the time on which a majority last agreed, plus the monotonic time since.
	Kept   time.Time `json:"kept,omitzero"`
	Leapt  bool      `json:"leapt,omitempty"` // Wall has since jumped ahead, as after a sleep
	System time.Time `json:"system,omitzero"` // the clock by which the node checks signatures
}

// clocksPeer is a [Peer] that can report all of its clocks.
type clocksPeer interface {
	Clocks() Clocks
}

func serveClocks(w http.ResponseWriter, r *http.Request, peer Peer) {
	if p, ok := peer.(clocksPeer); ok && r.URL.RawQuery == allClocksQuery {
		writeJSON(w, p.Clocks())
		return
	}
	writeJSON(w, peer.WallClock())
}

// Clocks returns the clocks of the node at addr. For a node of an earlier release, only Wall is known, to the
// millisecond, and Node is addr.
func (c *Client) Clocks(ctx context.Context, addr string) (Clocks, error) {
	body, err := get[json.RawMessage](ctx, c, addr, pathClock+"?"+allClocksQuery)
	if err != nil {
		return Clocks{}, err
	}
	var ms int64
	if err := json.Unmarshal(body, &ms); err == nil {
		return Clocks{Node: addr, Wall: time.UnixMilli(ms)}, nil
	}
	var clocks Clocks
	if err := json.Unmarshal(body, &clocks); err != nil {
		return Clocks{}, fmt.Errorf("GET %s: decode response: %w", pathClock, err)
	}
	return clocks, nil
}
