package httpserver

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Guard rejects requests that a web page on another site could have sent. It checks the Host header
// against DNS rebinding, and the Origin header against cross-origin requests. Every Server wraps
// its handler in Guard.
func Guard(names []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch origin := r.Header["Origin"]; {
		case !isAllowedHost(r.Host, names):
			message := fmt.Sprintf("Host %.100q is not allowed, to prevent DNS rebinding. "+
				"Use an IP address, localhost, or a name given to --listen or --tls-certificate.", r.Host)
			writeError(w, http.StatusForbidden, "AccessDeniedException", message)
		case len(origin) > 0 && !isSameOrigin(origin, r.Host):
			message := fmt.Sprintf("Cross-origin requests are not allowed (Origin: %.100q).", origin[0])
			writeError(w, http.StatusForbidden, "AccessDeniedException", message)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// isAllowedHost reports whether a Host header is safe from DNS rebinding: an IP address, a name
// without a dot (such as a container name), a name that public DNS cannot have, or one of names.
// An empty host is allowed because browsers always send one.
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
	if isPrivateName(host) {
		return true
	}
	_, parent, _ := strings.Cut(host, ".")
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.EqualFold(name, host) || strings.EqualFold(name, "*."+parent) // wildcard, as in TLS certificates
	})
}

// isPrivateName reports whether a lower-case host name cannot belong to a website.
func isPrivateName(host string) bool {
	for _, domain := range [...]string{
		"localhost", "localhost.localstack.cloud", // resolve to 127.0.0.1
		"internal", "local", "test", "home.arpa", // reserved by ICANN or the IETF
		"svc", "default", "localdomain", // Kubernetes and /etc/hosts; not top-level domains
	} {
		if host == domain || strings.HasSuffix(host, "."+domain) {
			return true
		}
	}
	// SERVICE.NAMESPACE in Kubernetes or CONTAINER.NETWORK in Docker. A top-level domain consists of
	// letters, unless it is internationalized.
	last := host[strings.LastIndexByte(host, '.')+1:]
	return strings.ContainsAny(last, "-_") && !strings.HasPrefix(last, "xn--")
}

// isSameOrigin reports whether there is exactly one Origin header and it names host.
func isSameOrigin(origin []string, host string) bool {
	_, from, ok := strings.Cut(origin[0], "://")
	return ok && len(origin) == 1 && strings.EqualFold(from, host)
}

// writeError writes an error response in the AWS JSON format.
func writeError(w http.ResponseWriter, status int, code, message string) {
	body := (&kmsapi.Error{Code: code, Message: message}).Body()
	w.Header().Set("Content-Type", "application/x-amz-json-1.1")
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}
