package endpoint

import (
	"context"
)

// Answer is the former name of [Response].
//
// Deprecated: Use [Response].
type Answer = Response

// Here is the former name of [Endpoint.IsLocal].
//
// Deprecated: Use [Endpoint.IsLocal].
func (e Endpoint) Here() bool {
	return e.IsLocal()
}

// Answering is the former name of [Endpoint.AvailableRegions].
//
// Deprecated: Use [Endpoint.AvailableRegions].
func (e Endpoint) Answering(ctx context.Context, names []string, limit int) ([]string, error) {
	return e.AvailableRegions(ctx, names, limit)
}
