package client

import (
	"context"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

// NewSignedRequest builds a SigV4-signed KMS request for region, addressed to addr. The headers are
// alternating names and values.
func NewSignedRequest(
	ctx context.Context, addr, region, operation string, input []byte, key aws.Credentials, headers ...string,
) (*http.Request, error) {
	return endpoint.NewSigned(ctx, addr, region, operation, input, key, headers...)
}
