package control

import (
	"context"
	"net/http"
)

// VerifyLeader returns nil if a majority of the voters confirms the node as its leader, after the call has begun.
// A node of a release before 1.3.0 responds with the status 404.
func (c *Client) VerifyLeader(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/v1/leader", nil, nil)
}
