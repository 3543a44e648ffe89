package trust

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// handshake is the first byte of a TLS connection. No plain HTTP request starts with it.
const handshake = 0x16

// Bundle encodes a DER certificate as PEM, for use as AWS_CA_BUNDLE.
func Bundle(root []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root})
}

// ClientListener wraps l to accept both plain HTTP and TLS from clients. It serves the given certificate
// if that matches the requested name, and otherwise one issued by the cluster CA. given may be nil.
func (i *Identity) ClientListener(l net.Listener, given *ExternalCert) net.Listener {
	if given != nil {
		given.newest() // the files may be gone by the first handshake, as a detached server's descriptors are
	}
	return &clientListener{l, &tls.Config{
		MinVersion: tls.VersionTLS12, // for older clients
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if c := given.find(hello); c != nil {
				return c, nil
			}
			return i.serverCert(hello)
		},
	}}
}

// ExternalCert is a server certificate issued by an external CA. Its files are reloaded when they
// change. It must not be copied after first use.
type ExternalCert struct {
	Certificate, Key string // paths of PEM files
	Log              *slog.Logger

	mu      sync.Mutex
	seen    [2]time.Time // modification times at the last load
	current *tls.Certificate
}

// find returns the certificate if it is valid for the client's SNI name or target IP address, or
// nil.
func (e *ExternalCert) find(hello *tls.ClientHelloInfo) *tls.Certificate {
	if e == nil {
		return nil
	}
	serverName := hello.ServerName
	if at, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok && serverName == "" {
		serverName = at.IP.String()
	}
	if c := e.newest(); c != nil && c.Leaf.VerifyHostname(serverName) == nil {
		return c
	}
	return nil
}

// newest reloads the certificate and key if they changed. It keeps the previous pair if the new one
// is invalid.
func (e *ExternalCert) newest() *tls.Certificate {
	e.mu.Lock()
	defer e.mu.Unlock()
	var now [2]time.Time
	for i, path := range []string{e.Certificate, e.Key} {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		if !info.Mode().IsRegular() { // a path such as /dev/fd/7 may now name a pipe, whose read would block
			return e.current
		}
		now[i] = info.ModTime()
	}
	if now == e.seen {
		return e.current
	}
	e.seen = now
	next, err := ReadPair(e.Certificate, e.Key)
	if err != nil {
		e.Log.Warn("cannot reload the TLS certificate; keeping the previous one", "file", e.Certificate, "err", err)
		return e.current
	}
	e.current = &next
	return e.current
}

// serverCert issues a server certificate for the client's SNI name or target IP address. It rejects
// names that could belong to another machine.
func (i *Identity) serverCert(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	now := time.Now()
	template := &x509.Certificate{
		NotAfter:    now.Add(lifetime),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if name := strings.ToLower(hello.ServerName); name != "" {
		isLocal := !strings.Contains(name, ".") ||
			strings.HasSuffix(name, ".localhost") ||
			strings.HasSuffix("."+name, ".localhost.localstack.cloud")
		if !isLocal {
			return nil, fmt.Errorf("%.100q is not a name of this machine", name)
		}
		template.DNSNames = []string{name}
	} else if at, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok {
		// Clients outside a container reach it through loopback.
		template.IPAddresses = []net.IP{at.IP, net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	}
	return i.issue(template, now)
}

type clientListener struct {
	net.Listener
	config *tls.Config
}

// Accept implements net.Listener.
func (l *clientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &clientConn{Conn: conn, config: l.config}, nil
}

// clientConn detects TLS from the first byte that it reads. The server must not write before
// reading.
type clientConn struct {
	net.Conn
	config *tls.Config // nil once the protocol has been detected
	secure atomic.Pointer[tls.Conn]
}

// NetConn returns the underlying connection, like [tls.Conn.NetConn].
func (c *clientConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn.
func (c *clientConn) Read(p []byte) (int, error) {
	if s := c.secure.Load(); s != nil {
		return s.Read(p)
	}
	n, err := c.Conn.Read(p)
	if c.config == nil || n == 0 {
		return n, err
	}
	config := c.config
	c.config = nil
	if p[0] != handshake {
		return n, err
	}
	s := tls.Server(&prefixedConn{Conn: c.Conn, read: slices.Clone(p[:n])}, config)
	c.secure.Store(s)
	return s.Read(p)
}

// Write implements net.Conn.
func (c *clientConn) Write(p []byte) (int, error) {
	if s := c.secure.Load(); s != nil {
		return s.Write(p)
	}
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *clientConn) Close() error {
	if s := c.secure.Load(); s != nil {
		return s.Close()
	}
	return c.Conn.Close()
}

// CloseWrite half-closes the connection so that the client can read the final response.
func (c *clientConn) CloseWrite() error {
	if s := c.secure.Load(); s != nil {
		return s.CloseWrite()
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// prefixedConn replays bytes that were already read before reading from the connection.
type prefixedConn struct {
	net.Conn
	read []byte
}

// Read implements net.Conn.
func (c *prefixedConn) Read(p []byte) (int, error) {
	if len(c.read) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.read)
	c.read = c.read[n:]
	return n, nil
}
