package stack

import (
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// NewRouter returns one endpoint for a gateway that does not forward other services, and the emulator that has
// them. Unlike a [Proxy], it runs outside the gateway, so it neither mirrors IAM nor enforces keys, and knows the
// accounts of the development access keys only.
func NewRouter(gateway, emulator *url.URL, c Cluster) http.Handler {
	plain := newPlainRouter(gateway, emulator)
	tagging := &Proxy{
		backend:     backend{url: emulator, transport: newTransport()},
		cluster:     c,
		log:         slog.New(slog.DiscardHandler),
		largeDecode: make(chan struct{}, 1),
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		needsProxy := routedAccount(r) != "" || cborOperation(r) != ""
		if Service(r) != taggingService || !needsProxy {
			plain.ServeHTTP(w, r)
			return
		}
		call := tagging.newCall(r.Clone(r.Context()))
		defer call.endDecoding()
		call.account = routedAccount(r)
		if err := call.prepareTagging(); err != nil {
			call.fail(w, err)
			return
		}
		call.forward(w)
	})
}

// routedAccount returns the account that a request is for, or "" if a router cannot tell.
func routedAccount(r *http.Request) string {
	account, ok := sigv4.DevelopmentAccountOf(sigv4.ScopeAccessKey(r))
	if ok && r.Header.Get(accountHeader) == "" {
		return account
	}
	return r.Header.Get(accountHeader)
}

// newPlainRouter passes each request to the gateway or the backend, without reading it.
func newPlainRouter(gateway, backend *url.URL) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			target := gateway
			if !isForGateway(r.In) {
				target = backend
				if account := routedAccount(r.In); account != "" {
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
