package adminapi

import (
	"context"
	"net/http"

	"github.com/meridian-kms/meridian/region"
)

// Fence is a request to declare another Region permanently lost.
type Fence struct {
	Lost string `json:"lost"`
	// AcceptDataLoss allows the request to end a recovery's wait for that Region. It is otherwise a ConflictException.
	AcceptDataLoss bool `json:"acceptDataLoss,omitempty"`
}

// Promote is a request to make this Region's replica of a key the primary without the old primary's
// agreement.
type Promote struct {
	Account string `json:"account"`
	Key     string `json:"key"` // key ID
}

// Fenced is the response to a [Fence] request.
type Fenced struct {
	region.Fencing
	Err *APIError `json:"fault,omitempty"`
}

// Promoted is the response to a [Promote] request.
type Promoted struct {
	region.KeyOverride
	Err *APIError `json:"fault,omitempty"`
}

// FenceLost asks the leader to declare another Region permanently lost. It is idempotent.
func (c *Client) FenceLost(ctx context.Context, req Fence) (f Fenced, err error) {
	return f, c.call(ctx, http.MethodPost, "/v1/fence", req, &f)
}

// ForcePromote asks the leader to make its Region's replica of a key the primary.
func (c *Client) ForcePromote(ctx context.Context, account, key string) (p Promoted, err error) {
	return p, c.call(ctx, http.MethodPost, "/v1/promote", Promote{Account: account, Key: key}, &p)
}
