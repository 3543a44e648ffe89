package httpserver

import (
	"context"

	"github.com/meridian-kms/meridian/internal/hangup"
)

// Disconnected reports whether the client of the request that ctx belongs to has closed its connection. It asks the
// kernel, because ctx may be canceled only after that client's next request has arrived. It never blocks.
func Disconnected(ctx context.Context) bool {
	return ctx.Err() != nil || hangup.FromContext(ctx).HungUp()
}

// Socket lets [hangup.FromContext] find the connection's socket.
func (tc *trackedConn) Socket() hangup.Socket { return tc.socket }
