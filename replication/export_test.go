package replication

import (
	"context"

	"github.com/meridian-kms/meridian/replication/relay"
)

// RoundTrip sends a message as if the state machine had just produced it.
func (r *Relay) RoundTrip(ctx context.Context, m *relay.Message) (*relay.Response, error) {
	return r.currentSession().roundTrip(ctx, m)
}
