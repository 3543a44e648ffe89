package storage

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyendpoints "github.com/aws/smithy-go/endpoints"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// followBucketRegion makes the client of one bucket switch to the Region that S3 names when it rejects the
// configured one, as the AWS CLI does. The configured Region may be left over from `meridian env`. It cannot be
// ignored for that reason, because tools that export a real access key set the same two variables.
func followBucketRegion(o *s3.Options) {
	r := &regionRedirect{resolver: o.EndpointResolverV2, configured: o.Region}
	o.EndpointResolverV2 = r
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		return stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("RegionRedirect", r.detect), middleware.Before)
	})
}

type regionRedirect struct {
	resolver   s3.EndpointResolverV2
	configured string
	reported   atomic.Pointer[string] // nil until S3 has named another Region
}

// ResolveEndpoint selects the host and the signing Region of each attempt.
func (r *regionRedirect) ResolveEndpoint(
	ctx context.Context, params s3.EndpointParameters,
) (smithyendpoints.Endpoint, error) {
	if region := r.reported.Load(); region != nil {
		params.Region = region
	}
	return r.resolver.ResolveEndpoint(ctx, params)
}

// detect stores the Region that a rejection names, and has the SDK retry the request.
func (r *regionRedirect) detect(
	ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler,
) (middleware.DeserializeOutput, middleware.Metadata, error) {
	out, metadata, err := next.HandleDeserialize(ctx, in)
	rejection, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok {
		return out, metadata, err
	}

	status := rejection.HTTPStatusCode()
	misdirected := status == http.StatusMovedPermanently || status == http.StatusBadRequest
	region := rejection.Response.Header.Get("X-Amz-Bucket-Region")
	if misdirected && region != "" && region != r.configured {
		r.reported.Store(&region)
		err = wrongRegionError{err}
	}
	return out, metadata, err
}

type wrongRegionError struct{ error }

func (e wrongRegionError) Unwrap() error { return e.error }

// RetryableError is called by the SDK's retryer.
func (wrongRegionError) RetryableError() bool { return true }
