package gateway

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// internalHeaders are the request headers that only Meridian's own processes may send. Any other
// header must reach the node, because the client may have signed it.
var internalHeaders = [...]string{
	forward.RequestIDHeader,
	forward.SourceHeader,
	trace.Header,
	sigv4.SignedPathHeader,
}

func isInternalHeader(name string) bool {
	return slices.ContainsFunc(internalHeaders[:], func(own string) bool { return strings.EqualFold(name, own) })
}

// stripInternalHeaders removes internal headers from a client's request. Nodes trust those headers
// on the gateway's connections.
func stripInternalHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name := range r.Header {
			if isInternalHeader(name) {
				delete(r.Header, name)
			}
		}
		next.ServeHTTP(w, r)
	})
}

// rejectCrossSite wraps a handler that forwards requests. httpserver.Guard has checked the Origin
// header, but a browser sends none for an image or a link. The gateway's own pages are not wrapped,
// so that other sites can link to them.
func (g *Gateway) rejectCrossSite(next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isCrossSite(r) {
			next(w, r)
			return
		}
		errorResponse(w, g.newRequestID(), &kmsapi.Error{
			Code:    kmsapi.AccessDeniedException,
			Message: "Cross-origin requests are not allowed, and a page on another site caused this request.",
			Status:  http.StatusForbidden,
		}).write(w)
	})
}

// isCrossSite reports whether a browser sent r on behalf of a page with another origin.
func isCrossSite(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin" && site != "none" // "none" means that the user typed the URL
	}
	// Browsers send Sec-Fetch-Site only over HTTPS and to loopback addresses. Other clients may set
	// Referer on purpose, to test a bucket policy.
	referer := r.Header.Get("Referer")
	if referer == "" || !strings.HasPrefix(r.UserAgent(), "Mozilla/") {
		return false
	}
	page, err := url.Parse(referer)
	return err != nil || !strings.EqualFold(page.Host, r.Host)
}
