package adminapi

import (
	"context"
	"net/http"
)

// VerifyLeader returns nil if a majority of the voters confirms the node as its leader, after the call has begun.
func (c *Client) VerifyLeader(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/v1/leader", nil, nil)
}
