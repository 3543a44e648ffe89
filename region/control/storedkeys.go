package control

import (
	"context"
	"net/http"

	"github.com/meridian-kms/meridian/internal/storedkey"
)

// StoredKeys reads the state of keys for a recording. A node of a release before 1.3.0 responds with status 404.
func (c *Client) StoredKeys(ctx context.Context, q storedkey.Query) (storedkey.Result, error) {
	var result storedkey.Result
	err := c.call(ctx, http.MethodPost, "/v1/stored-keys", q, &result)
	return result, err
}
