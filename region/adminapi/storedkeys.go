package adminapi

import (
	"context"
	"iter"
	"net/http"

	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// StoredKeys reads the state of keys for a recording.
func (c *Client) StoredKeys(ctx context.Context, q storedkey.Query) (storedkey.Result, error) {
	var result storedkey.Result
	err := c.call(ctx, http.MethodPost, "/v1/stored-keys", q, &result)
	return result, err
}

// KeysWithTags is like [Client.EveryKey] for a range of keys in the present, and adds CreatedAt and TagList to each
// [OwnState]. The caller must apply the range too, because a long list of IDs is not sent.
func (c *Client) KeysWithTags(ctx context.Context, keys storedkey.Range) iter.Seq2[KeyListing, error] {
	return lines[KeyListing](ctx, c, "/v1/keys?all=1&tags=1&"+keys.Values().Encode())
}
