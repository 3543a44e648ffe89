package httpserver

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Guard rejects requests that a web page on another site could have sent. It checks the Host header
// against DNS rebinding, and the Origin header against cross-origin requests. Every Server wraps
// its handler in Guard.
func Guard(names []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch origin := r.Header["Origin"]; {
		case !isAllowedHost(r.Host, names):
			writeError(w, http.StatusForbidden, "AccessDeniedException", fmt.Sprintf("Host %.100q is not allowed, to prevent DNS rebinding. Use an IP address, localhost, or a name given to --listen or --tls-certificate.", r.Host))
		case len(origin) > 0 && !isSameOrigin(origin, r.Host):
			writeError(w, http.StatusForbidden, "AccessDeniedException", fmt.Sprintf("Cross-origin requests are not allowed (Origin: %.100q).", origin[0]))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// isAllowedHost reports whether a Host header is safe from DNS rebinding: an IP address, a name
// without a dot (such as a container name), a loopback name, or one of names. An empty host is
// allowed because browsers always send one.
func isAllowedHost(host string, names []string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.Trim(host, "[]"), ".")
	if !strings.Contains(host, ".") {
		return true
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	host = strings.ToLower(host)
	for _, local := range [...]string{"localhost", "localhost.localstack.cloud"} { // both resolve to 127.0.0.1
		if host == local || strings.HasSuffix(host, "."+local) {
			return true
		}
	}
	_, parent, _ := strings.Cut(host, ".")
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.EqualFold(name, host) || strings.EqualFold(name, "*."+parent) // wildcard, as in TLS certificates
	})
}

// isSameOrigin reports whether there is exactly one Origin header and it names host.
func isSameOrigin(origin []string, host string) bool {
	_, from, ok := strings.Cut(origin[0], "://")
	return ok && len(origin) == 1 && strings.EqualFold(from, host)
}

// writeError writes an error response in the AWS JSON format.
func writeError(w http.ResponseWriter, status int, code, message string) {
	body, _ := json.Marshal(map[string]string{"__type": code, "message": message}) // a string map always encodes
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}
