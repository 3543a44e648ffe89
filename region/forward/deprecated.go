package forward

import (
	"context"

	"github.com/meridian-kms/meridian/region/httpserver"
)

// Answer is the former name of [Response].
//
// Deprecated: Use [Response].
type Answer = Response

// MaxAnswer is the former name of [MaxResponse].
//
// Deprecated: Use [MaxResponse].
const MaxAnswer = MaxResponse

// Standing is the former name of [Client.MemberStatus].
//
// Deprecated: Use [Client.MemberStatus].
func (c *Client) Standing(ctx context.Context, addr string) (MemberStatus, error) {
	return c.MemberStatus(ctx, addr)
}

// LineHello is the former name of [LeaseHello].
//
// Deprecated: Use [LeaseHello].
type LineHello = LeaseHello

// Near is the former name of [LocalNodes].
//
// Deprecated: Use [LocalNodes].
type Near = LocalNodes

// Enter is the former name of [LocalNodes.Register].
//
// Deprecated: Use [LocalNodes.Register].
func (n *LocalNodes) Enter(node string, s *httpserver.Server) func() {
	return n.Register(node, s)
}

// To is the former name of [LocalNodes.Lookup].
//
// Deprecated: Use [LocalNodes.Lookup].
func (n *LocalNodes) To(node string) *httpserver.Server {
	return n.Lookup(node)
}

// ErrNotShared is the former name of [ErrMuxUnsupported].
//
// Deprecated: Use [ErrMuxUnsupported].
var ErrNotShared = ErrMuxUnsupported

// AuthenticateHeader is a request header that nodes ignore.
//
// Deprecated: The gateway sends an inject.Directive instead.
const AuthenticateHeader = "X-Meridian-Authenticate-Only"
