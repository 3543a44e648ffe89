package stack

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// NewRouter returns one endpoint for a gateway that does not forward other services, and the emulator that has
// them. Unlike a [Proxy], it runs outside the gateway, so it neither mirrors IAM nor enforces keys, and knows the
// accounts of the development access keys only.
func NewRouter(gateway, backend *url.URL) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			target := gateway
			if !isForGateway(r.In) {
				target = backend
				account, ok := sigv4.DevelopmentAccountOf(sigv4.ScopeAccessKey(r.In))
				if ok && r.In.Header.Get(accountHeader) == "" {
					r.Out.Header.Set(accountHeader, account)
				}
			}
			r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host // the signed Host header stays
		},
		Transport: newTransport(),
		// A fault can close the connection, and the client must see that instead of status 502.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
}

func isForGateway(r *http.Request) bool {
	switch Service(r) {
	case "kms", sts.Service:
		return true
	case "":
		return sts.Matches(r) || strings.HasPrefix(r.URL.Path, "/_meridian") || r.Method == http.MethodConnect
	}
	return false
}
