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
	"github.com/meridian-kms/meridian/region/trust"
)

// A Route says where a host really is. Stores name a proxy by a host of the public internet; on one's own machine it is elsewhere, and
// its certificate has another authority. The zero Route leads to the host itself, port 443, with the authorities that the system trusts.
type Route struct {
	Format    int    `json:"format"`              // layout.Format, set by Save
	Address   string `json:"address,omitempty"`   // host:port
	Authority string `json:"authority,omitempty"` // path of the certificates that the proxy's must lead to, in PEM; empty: as the system
}

// ParseRoute reads host=address or host=address,authority.pem.
func ParseRoute(text string) (host string, r Route, err error) {
	host, rest, _ := strings.Cut(text, "=")
	r.Address, r.Authority, _ = strings.Cut(rest, ",")
	_, port, err := net.SplitHostPort(r.Address)
	if err != nil || port == "" || checkHost(host) != nil {
		return "", Route{}, fmt.Errorf("%.200q says nowhere to go, such as xks.example.com=127.0.0.1:8443,authority.pem", text)
	}
	if r.Authority != "" {
		r.Authority, err = filepath.Abs(r.Authority)
	}
	if err == nil {
		_, err = r.roots() // a call would fail much later
	}
	return host, r, err
}

// Save makes a route known to all clients that use this folder, from their next connection on.
func (r Route) Save(folder, host string) error {
	if err := checkHost(host); err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	r.Format = layout.Format
	return layout.WriteFile(routeFile(folder, host), r, 0o644)
}

// routeTo finds the route to a host.
func routeTo(folder, host string) (Route, error) {
	if err := checkHost(host); err != nil || folder == "" {
		return Route{}, err
	}
	var r Route
	err := layout.ReadFile(routeFile(folder, host), &r)
	if errors.Is(err, fs.ErrNotExist) {
		return Route{}, nil
	}
	return r, err
}

// routeFile is where the route to a host is. Hosts have a file each, so that processes that add one do not disturb each
// other.
func routeFile(folder, host string) string {
	return filepath.Join(folder, strings.ToLower(host)+".json")
}

// checkHost says whether a text may be a host, and thereby part of a path.
func checkHost(host string) error {
	foreign := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '.')
	}
	if host == "" || len(host) > 253 || strings.ContainsFunc(host, foreign) {
		return fmt.Errorf("%.200q is no name of a host", host)
	}
	return nil
}

// address is where to connect to for a host.
func (r Route) address(host string) string {
	if r.Address == "" {
		return net.JoinHostPort(host, "443")
	}
	return r.Address
}

// roots are the authorities that a proxy's certificate must lead to; nil: those of the system.
func (r Route) roots() (*x509.CertPool, error) {
	if r.Authority == "" {
		return nil, nil
	}
	return trust.ReadAuthorities(r.Authority)
}
