package gateway

import (
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// routeByService diverts requests for services other than KMS and STS before they reach mux, which
// would redirect S3 keys that contain "//" and serve its own route for a bucket named "metrics".
func (g *Gateway) routeByService(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch service := stack.Service(r); {
		case service == "kms" || service == sts.Service:
			mux.ServeHTTP(w, r)
		case service == "" && (g.otherServices == nil || isOwnRoute(mux, r)):
			mux.ServeHTTP(w, r)
		case g.otherServices == nil:
			stack.Reject(w, r)
		default:
			g.otherServices.ServeHTTP(w, r)
		}
	})
}

// isOwnRoute reports whether a request that names no service is meant for the gateway rather
// than, for example, for a public S3 object.
func isOwnRoute(mux *http.ServeMux, r *http.Request) bool {
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/_meridian"):
		return true
	case path == "/" || path == "/metrics":
		isAPIRequest := r.Header.Get("X-Amz-Target") != "" || sts.Matches(r)
		return isAPIRequest || !namesBucket(r.Host)
	}
	_, pattern := mux.Handler(r)
	return pattern != "/"
}

// rejectLocalStackChaos responds to LocalStack's Chaos API. Its faults would otherwise seem to be active, or go
// to the other emulator as an S3 request.
func rejectLocalStackChaos(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusNotImplemented, map[string]string{
		"message": "Meridian does not implement LocalStack's Chaos API, so no fault was changed. " +
			"Use fault rules: `meridian rule add`, or POST /_meridian/v1/rules. See docs/faults.md#fault-rules.",
	})
}

// namesBucket reports whether host is certainly a virtual-hosted S3 address, such as
// orders.s3.localhost.localstack.cloud or orders.localhost. Other dotted names may be the gateway's own.
func namesBucket(host string) bool {
	bucket := stack.HostBucket(host)
	if bucket == "" {
		return false
	}
	domain, _, _ := strings.Cut(strings.ToLower(host)[len(bucket):], ":")
	isS3Domain := strings.HasPrefix(domain, ".s3.") || strings.HasPrefix(domain, ".s3-")
	return isS3Domain || (domain == ".localhost" && !slices.Contains([]string{"kms", "sts", "meridian"}, bucket))
}

// writeFor sends the response to req. The gateway builds its errors in KMS's JSON format, which
// STS clients cannot parse, so for them it converts an error to STS's format.
func (r response) writeFor(w http.ResponseWriter, req *http.Request) {
	if r.Status >= http.StatusBadRequest && sts.Matches(req) {
		if apiErr := kmsapi.ParseError(r.Status, r.Body); apiErr != nil {
			sts.WriteError(w, req, w.Header().Get(awsjson.RequestIDHeader), apiErr)
			return
		}
	}
	r.write(w)
}
