package xks

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// A Route overrides the address and CA of an XKS proxy host, so that a proxy with a public host
// name can run locally. The zero Route connects to the host on port 443 and trusts the system
// roots.
type Route struct {
	Format    int    `json:"format"`              // layout.Format, set by Save
	Address   string `json:"address,omitempty"`   // host:port
	Authority string `json:"authority,omitempty"` // path of the PEM CA bundle; empty means the system roots
}

// ParseRoute parses "host=address" or "host=address,authority.pem".
func ParseRoute(text string) (host string, r Route, err error) {
	host, rest, _ := strings.Cut(text, "=")
	r.Address, r.Authority, _ = strings.Cut(rest, ",")
	_, port, err := net.SplitHostPort(r.Address)
	if err != nil || port == "" || checkHost(host) != nil {
		return "", Route{}, fmt.Errorf(
			"invalid route %.200q: want HOST=ADDRESS[,CA-FILE], such as xks.example.com=127.0.0.1:8443,authority.pem",
			text,
		)
	}
	if r.Authority != "" {
		r.Authority, err = filepath.Abs(r.Authority)
		if err != nil {
			return host, r, err
		}
	}
	_, err = r.roots() // report an invalid CA file now, not on the first request
	return host, r, err
}

// Save writes the route for host to dir. Clients use it from their next connection.
func (r Route) Save(dir, host string) error {
	if err := checkHost(host); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	r.Format = layout.Format
	return layout.WriteFile(routeFile(dir, host), r, 0o644)
}

// routeTo loads the route for host, or returns the zero Route if none is saved.
func routeTo(dir, host string) (Route, error) {
	if err := checkHost(host); err != nil || dir == "" {
		return Route{}, err
	}
	var r Route
	err := layout.ReadFile(routeFile(dir, host), &r)
	if errors.Is(err, fs.ErrNotExist) {
		return Route{}, nil
	}
	return r, err
}

// routeFile returns the path of a host's route. One file per host lets processes add routes
// concurrently.
func routeFile(dir, host string) string {
	return filepath.Join(dir, strings.ToLower(host)+".json")
}

// checkHost validates a host name, which also makes it safe to use in a path.
func checkHost(host string) error {
	invalid := func(r rune) bool {
		return !(('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '-' || r == '.')
	}
	if host == "" || len(host) > 253 || strings.ContainsFunc(host, invalid) {
		return fmt.Errorf("invalid host name %.200q", host)
	}
	return nil
}

// address returns the host:port to dial.
func (r Route) address(host string) string {
	if r.Address == "" {
		return net.JoinHostPort(host, "443")
	}
	return r.Address
}

// roots returns the CAs that verify the proxy's certificate, or nil if the route specifies none.
func (r Route) roots() (*x509.CertPool, error) {
	if r.Authority == "" {
		return nil, nil
	}
	return trust.ReadAuthorities(r.Authority)
}
