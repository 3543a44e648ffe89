package forward

import (
	"context"
	"net/http"
	"time"
)

// allClocksQuery asks pathClock for [Clocks]. Without it, the response is [Peer.WallClock].
const allClocksQuery = "all"

// Clocks holds a node's readings for a vote on the time. A time is zero if it is unknown.
type Clocks struct {
	Node string    `json:"node"`
	Wall time.Time `json:"wall"` // the source of Region time
	// Kept is the time on which a majority last agreed, plus the monotonic time since.
	Kept   time.Time `json:"kept,omitzero"`
	Jumped bool      `json:"leapt,omitempty"` // Wall has since jumped ahead, as after a sleep
	System time.Time `json:"system,omitzero"` // the clock by which the node checks signatures
}

func serveClocks(w http.ResponseWriter, r *http.Request, peer Peer) {
	if r.URL.RawQuery == allClocksQuery {
		writeJSON(w, peer.Clocks())
		return
	}
	writeJSON(w, peer.WallClock())
}

// Clocks returns the clocks of the node at addr.
func (c *Client) Clocks(ctx context.Context, addr string) (Clocks, error) {
	return get[Clocks](ctx, c, addr, pathClock+"?"+allClocksQuery)
}
