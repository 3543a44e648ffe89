package frontdoor

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/awsjson"
)

// headerPrefix starts the name of every header that Meridian defines.
const headerPrefix = "X-Meridian-"

// isInternalHeader reports whether only Meridian's own processes may send a request header. It lists
// the exceptions, so a new header is internal until it is added here.
func isInternalHeader(name string) bool {
	if len(name) < len(headerPrefix) || !strings.EqualFold(name[:len(headerPrefix)], headerPrefix) {
		return false
	}
	return name != awsjson.ConsistencyHeader && name != awsjson.SessionHeader && !strings.EqualFold(name, region.HeaderExplain)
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
func (d *Door) rejectCrossSite(next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isCrossSite(r) {
			next(w, r)
			return
		}
		errorResponse(w, d.newRequestID(), &kmsapi.Error{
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
