package playground

import (
	"context"
	"encoding/json"
)

// Answer is the former name of [Playground.Serve].
//
// Deprecated: Use [Playground.Serve].
func (p *Playground) Answer(ctx context.Context, path string, body []byte) (int, []byte) {
	return p.Serve(ctx, path, body)
}

// First is the former name of [Playground.InitialResponses].
//
// Deprecated: Use [Playground.InitialResponses].
func (p *Playground) First(ctx context.Context) (map[string]json.RawMessage, error) {
	return p.InitialResponses(ctx)
}
