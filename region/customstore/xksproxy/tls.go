package xksproxy

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// certificates caches a proxy's valid TLS certificate and the invalid ones used by faults.
type certificates struct {
	host      string
	authority *xks.Authority

	mu    sync.Mutex
	cache map[Fault]*tls.Certificate
}

// get returns the TLS certificate to present under fault f.
func (c *certificates) get(f Fault) (*tls.Certificate, error) {
	if f != Expired && f != Foreign && f != Misnamed {
		f = ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if cert, ok := c.cache[f]; ok {
		return cert, nil
	}
	cert, err := c.issue(f)
	if err != nil {
		return nil, err
	}
	if c.cache == nil {
		c.cache = map[Fault]*tls.Certificate{}
	}
	c.cache[f] = cert
	return cert, nil
}

// issue creates a certificate that has the defect f, if any.
func (c *certificates) issue(f Fault) (*tls.Certificate, error) {
	now := time.Now()
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: c.host},
		DNSNames:    []string{c.host, "localhost"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		NotBefore:   now.Add(-time.Hour),
		NotAfter:    now.AddDate(1, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	switch f {
	case Expired:
		t.NotAfter = now.Add(-time.Minute)
	case Misnamed:
		t.DNSNames = []string{"elsewhere.example.com"}
	case Foreign:
		foreign, err := xks.NewAuthority("Nobody", now)
		if err != nil {
			return nil, err
		}
		return foreign.Issue(t)
	}
	return c.authority.Issue(t)
}

// listener closes every new connection while the Down fault is active.
type listener struct {
	net.Listener
	p *Proxy
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.p.Settings().Fault != Down {
			return c, err
		}
		c.Close()
	}
}

// listen wraps l with TLS, configured per connection from the current settings.
func (p *Proxy) listen(l net.Listener) net.Listener {
	return tls.NewListener(&listener{l, p}, &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			s := p.Settings()
			certificate, err := p.certificates.get(s.Fault)
			if err != nil {
				return nil, err
			}
			c := &tls.Config{
				MinVersion:   tls.VersionTLS12,
				NextProtos:   []string{"http/1.1"},
				Certificates: []tls.Certificate{*certificate},
			}
			return c, s.requireClient(c)
		},
	})
}

// requireClient enables mutual TLS in c if the settings specify a client CA.
func (s *Settings) requireClient(c *tls.Config) error {
	if s.ClientAuthority == "" {
		return nil
	}
	authorities, err := trust.ReadAuthorities(s.ClientAuthority)
	if err != nil {
		return err
	}
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, authorities
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if name := state.PeerCertificates[0].Subject.CommonName; name != s.ClientName {
			return fmt.Errorf("client certificate has the name %q, want %q", name, s.ClientName)
		}
		return nil
	}
	return nil
}
