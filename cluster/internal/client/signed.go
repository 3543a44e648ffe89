package client

import (
	"context"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

// DevelopmentKey returns the development credentials for an account's root principal. The access
// key ID is the account ID, or "test" for the default account.
func DevelopmentKey(account string) aws.Credentials { return endpoint.DevelopmentKey(account) }

// NewSignedRequest builds a SigV4-signed KMS request for region, addressed to addr. The headers are
// alternating names and values.
func NewSignedRequest(
	ctx context.Context, addr, region, operation string, input []byte, key aws.Credentials, headers ...string,
) (*http.Request, error) {
	return endpoint.NewSigned(ctx, addr, region, operation, input, key, headers...)
}
