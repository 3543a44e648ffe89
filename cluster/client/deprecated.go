package client

import (
	"context"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
)

// Place is the former name of [Client.ResolveLeader].
//
// Deprecated: Use [Client.ResolveLeader].
func (c *Client) Place(ctx context.Context, name string) (string, error) {
	return c.ResolveLeader(ctx, name)
}

// IsFault is the former name of [IsAPIError].
//
// Deprecated: Use [IsAPIError].
func IsFault(err error, code string) bool {
	return IsAPIError(err, code)
}

// Pace is the former name of [Backoff].
//
// Deprecated: Use [Backoff].
type Pace = Backoff

// NewPace is the former name of [NewBackoff].
//
// Deprecated: Use [NewBackoff].
func NewPace() *Backoff {
	return NewBackoff()
}

// Whole is the former name of [RequireCoordinator].
//
// Deprecated: Use [RequireCoordinator].
func Whole(d layout.Dir) error {
	return RequireCoordinator(d)
}

// OpenPart is the former name of [OpenAny].
//
// Deprecated: Use [OpenAny].
func OpenPart(dir string, note func(string, ...any)) (*Client, error) {
	return OpenAny(dir, note)
}

// Folder is the former name of [CanonicalDir].
//
// Deprecated: Use [CanonicalDir].
func Folder(dir string) (layout.Dir, error) {
	return CanonicalDir(dir)
}

// Dials is the former name of [Client.ReplicationSettings].
//
// Deprecated: Use [Client.ReplicationSettings].
func (c *Client) Dials() (replication.Settings, error) {
	return c.ReplicationSettings()
}

// Signed is the former name of [NewSignedRequest].
//
// Deprecated: Use [NewSignedRequest].
func Signed(
	ctx context.Context,
	addr string,
	region string,
	operation string,
	input []byte,
	key aws.Credentials,
	headers ...string,
) (*http.Request, error) {
	return NewSignedRequest(ctx, addr, region, operation, input, key, headers...)
}

// Settle is the former name of [Inspection.Finish].
//
// Deprecated: Use [Inspection.Finish].
func (in *Inspection) Settle(ctx context.Context) (protocol.Report, error) {
	return in.Finish(ctx)
}
