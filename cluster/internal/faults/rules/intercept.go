package rules

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A Response is the outcome of one attempt, as the client sees it.
type Response struct {
	Status   int // 0 if the connection closes without a response
	Body     []byte
	Error    *kmsapi.Error // of Body; nil if it has no error code
	Injected Effect        // empty if no rule changed the outcome
	Rule     string        // ID of the rule behind Injected, if any
	Mode     string        // of that rule

	Authenticated bool // a node has authenticated the request, and sent the response
}

// An Interceptor wraps every KMS request in the gateway. It must call next exactly once; next
// applies the rules and serves the request. An Interceptor holds a request by blocking before next,
// and its response by blocking afterwards. ctx is done when the client disconnects.
//
// Bodies contain plaintext, and their memory is reused after the Interceptor returns.
type Interceptor func(ctx context.Context, req *Request, next func() Response)
