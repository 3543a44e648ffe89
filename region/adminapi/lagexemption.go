package adminapi

import (
	"context"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
)

// LagExemption is the request of [Client.ExemptFromLag] and [Client.EndLagExemptions].
type LagExemption struct {
	Account string `json:"account,omitempty"`
	KeyID   string `json:"keyId,omitempty"` // empty ends all exemptions
	Millis  int64  `json:"millis,omitempty"`
}

// ExemptFromLag makes the node replicate one key without the lag profile's delays for the next d.
func (c *Client) ExemptFromLag(ctx context.Context, key keyengine.Ref, d time.Duration) error {
	exemption := LagExemption{Account: key.Account, KeyID: key.KeyID, Millis: d.Milliseconds()}
	return c.call(ctx, http.MethodPut, "/v1/lag/exempt", exemption, nil)
}

// EndLagExemptions undoes every [Client.ExemptFromLag].
func (c *Client) EndLagExemptions(ctx context.Context) error {
	return c.call(ctx, http.MethodPut, "/v1/lag/exempt", LagExemption{}, nil)
}
