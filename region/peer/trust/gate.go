package trust

import (
	"crypto/tls"
	"net"
	"sync"

	"github.com/meridian-kms/meridian/region/peer/network"
)

// Gate is the server side of mutual TLS. It accepts peers that have a certificate from the cluster
// CA and pass the admit check. It is safe for concurrent use.
type Gate struct {
	config *tls.Config
	admit  func(Name) error

	mu   sync.Mutex
	open map[net.Conn]Name // may include closed connections
}

// Gate returns a Gate that authorizes peers with admit.
func (i *Identity) Gate(admit func(Name) error) *Gate {
	return &Gate{admit: admit, open: map[net.Conn]Name{}, config: &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		ClientAuth:                  tls.RequireAndVerifyClientCert,
		ClientCAs:                   i.roots,
		SessionTicketsDisabled:      true, // connections are long-lived, and a ticket could outlast a node's removal
		DynamicRecordSizingDisabled: true,
		GetCertificate:              func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return i.certificate() },
	}}
}

// Config returns the server's TLS configuration.
func (g *Gate) Config() *tls.Config {
	c := g.config.Clone()
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		own := g.config.Clone()
		own.VerifyConnection = func(s tls.ConnectionState) error {
			name := nameIn(s)
			g.track(hello.Conn, name) // track before admit, so that a concurrent Review cannot miss the connection
			return g.admit(name)
		}
		return own, nil
	}
	return c
}

// Wrap returns a listener that enforces mutual TLS. The handshake runs on the first Read or Write.
func (g *Gate) Wrap(l net.Listener) net.Listener {
	return tls.NewListener(l, g.Config())
}

// track registers conn for Review and prunes closed connections. It skips a connection that cannot
// report being closed, which would leak.
func (g *Gate) track(conn net.Conn, name Name) {
	if _, known := network.Closed(conn); !known {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.open {
		if closed, _ := network.Closed(c); closed {
			delete(g.open, c)
		}
	}
	g.open[conn] = name
}

// Review closes the connections of peers that are no longer authorized, such as removed nodes.
func (g *Gate) Review() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for conn, name := range g.open {
		if g.admit(name) != nil {
			conn.Close()
			delete(g.open, conn)
		}
	}
}
