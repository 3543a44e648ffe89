package node

import (
	"bytes"
	"io"
	"net/http"

	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// withAuthenticateOnly lets the gateway have a request authenticated without executing it. For a
// request with [inject.Directive.Authenticate], it verifies the signature like own, the node's
// verifier, but for any known Region, and responds with an empty 200 or the authentication error.
// Other requests go to next.
func (n *Node) withAuthenticateOnly(
	next http.Handler, own *sigv4.Verifier, api *awsjson.Handler, stsHandler http.Handler,
) http.Handler {
	verifierFor := func(service string) *sigv4.Verifier {
		return &sigv4.Verifier{
			Credentials: own.Credentials, Now: own.Now, UnsignedRegion: own.UnsignedRegion,
			Regions: n.reloader.knownRegion, Service: service,
		}
	}
	kmsVerifier, stsVerifier := verifierFor(own.Service), verifierFor(sts.Service)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !inject.From(r.Context()).Authenticate {
			next.ServeHTTP(w, r)
			return
		}
		body, apiErr := awsjson.ReadBody(w, r, awsjson.DefaultMaxBody)
		if apiErr != nil {
			api.Reject(w, apiErr)
			return
		}
		if sts.Matches(r) {
			if _, apiErr := stsVerifier.Verify(r, body); apiErr != nil {
				r.Body = io.NopCloser(bytes.NewReader(body))
				stsHandler.ServeHTTP(w, r) // fails the same check, and reports it in STS's protocol
				return
			}
		} else if _, apiErr := kmsVerifier.Verify(r, body); apiErr != nil {
			api.Reject(w, apiErr)
			return
		}
		w.WriteHeader(http.StatusOK)
	})
}
