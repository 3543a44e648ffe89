package adminapi

import (
	"context"
	"net/http"
	"time"
)

// Hold is the request of [Client.HoldClients].
type Hold struct {
	Millis int64      `json:"millis"`
	Scope  *HoldScope `json:"scope,omitempty"` // nil holds all requests
}

// HoldClients makes the requests on the node's own port wait for the next d, and returns once those in
// progress have ended. It holds only the requests that scope covers, unless scope is nil. A d of 0 ends the hold.
func (c *Client) HoldClients(ctx context.Context, scope *HoldScope, d time.Duration) error {
	return c.call(ctx, http.MethodPut, "/v1/hold", Hold{Millis: d.Milliseconds(), Scope: scope}, nil)
}
