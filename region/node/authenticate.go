package node

import (
	"bytes"
	"io"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// knownRegion reports whether a Region is in the cluster or could be started on demand.
func (n *Node) knownRegion(name string) bool {
	_, ok := n.currentLayout().Region(name)
	return ok || n.config.Machine.Colocated && awsregion.Exists(name)
}

// withAuthenticateOnly wraps the handler for requests from the gateway (front door). For a request
// with [forward.AuthenticateHeader], it verifies the signature, whichever Region it was signed for,
// and responds with an empty 200 or the authentication error. It never executes such a request.
func (n *Node) withAuthenticateOnly(next http.Handler, lookup credentialLookup, api *awsjson.Handler, tokens http.Handler) http.Handler {
	if !n.config.Machine.Colocated {
		return next
	}
	kmsVerifier := &sigv4.Verifier{Credentials: lookup, Now: time.Now, Regions: n.knownRegion}
	stsVerifier := &sigv4.Verifier{Credentials: lookup, Now: time.Now, Regions: n.knownRegion, Service: sts.Service}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header[forward.AuthenticateHeader] == nil {
			next.ServeHTTP(w, r)
			return
		}
		body, apiErr := awsjson.ReadBody(w, r, awsjson.DefaultMaxBody)
		if apiErr == nil && sts.Matches(r) {
			if _, apiErr = stsVerifier.Verify(r, body); apiErr != nil {
				r.Body = io.NopCloser(bytes.NewReader(body))
				tokens.ServeHTTP(w, r) // fails the same check, and reports it in STS's protocol
				return
			}
		} else if apiErr == nil {
			_, apiErr = kmsVerifier.Verify(r, body)
		}
		if apiErr != nil {
			api.Reject(w, apiErr)
			return
		}
		w.WriteHeader(http.StatusOK)
	})
}
