package objectstore

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyendpoints "github.com/aws/smithy-go/endpoints"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const (
	bucketRegionHeader = "X-Amz-Bucket-Region"
	maxErrorBody       = 64 << 10 // bytes that are searched for a Region
)

// followBucketRegion makes the client of one bucket switch to the Region that S3 names when it rejects the
// configured one, as the AWS CLI does. The configured Region may be left over from `meridian env`. It cannot be
// ignored for that reason, because tools that export a real access key set the same two variables.
func followBucketRegion(o *s3.Options) {
	r := &regionRedirect{resolver: o.EndpointResolverV2, configured: o.Region}
	o.EndpointResolverV2 = r
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		detect := middleware.DeserializeMiddlewareFunc("RegionRedirect", r.detect)
		fromBody := middleware.DeserializeMiddlewareFunc("RegionFromBody", copyRegionFromBody)
		return errors.Join(
			stack.Deserialize.Add(detect, middleware.Before),
			stack.Deserialize.Add(fromBody, middleware.After), // gets the response before the SDK consumes its body
		)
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

	region := rejection.Response.Header.Get(bucketRegionHeader)
	if mayBeMisdirected(rejection.HTTPStatusCode()) && region != "" && region != r.configured {
		r.reported.Store(&region)
		err = wrongRegionError{err}
	}
	return out, metadata, err
}

// mayBeMisdirected reports whether storage uses an HTTP status for requests to the wrong Region.
func mayBeMisdirected(status int) bool {
	switch status {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusBadRequest:
		return true
	}
	return false
}

// copyRegionFromBody sets bucketRegionHeader in a rejection that names the Region only in its body, from which
// the SDK keeps just the code and the message.
func copyRegionFromBody(
	ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler,
) (middleware.DeserializeOutput, middleware.Metadata, error) {
	out, metadata, err := next.HandleDeserialize(ctx, in)
	resp, ok := out.RawResponse.(*smithyhttp.Response)
	if err != nil || !ok || !mayBeMisdirected(resp.StatusCode) || resp.Header.Get(bucketRegionHeader) != "" {
		return out, metadata, err
	}

	body, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(body))

	var rejection struct{ Region string }
	_ = xml.Unmarshal(body, &rejection) // the SDK reports a malformed body
	resp.Header.Set(bucketRegionHeader, rejection.Region)
	return out, metadata, err
}

type wrongRegionError struct{ error }

func (e wrongRegionError) Unwrap() error { return e.error }

// RetryableError is called by the SDK's retryer.
func (wrongRegionError) RetryableError() bool { return true }
