package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// authority is a test CA.
type authority struct {
	path string
	root []byte
}

func newAuthority(t testing.TB) authority {
	t.Helper()
	a := authority{path: filepath.Join(t.TempDir(), "authority.key")}
	var err error
	if a.root, err = Create(a.path); err != nil {
		t.Fatal(err)
	}
	return a
}

func (a authority) identity(t testing.TB, n Name) *Identity {
	t.Helper()
	i, err := Open(a.path, a.root, n)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

var (
	first  = Name{Role: Node, Node: "us-east-1/1", ID: "b0e6a2f8-9a56-4f3c-8f0e-0a9a8d3a0001"}
	second = Name{Role: Node, Node: "us-east-1/2", ID: "b0e6a2f8-9a56-4f3c-8f0e-0a9a8d3a0002"}
)

func admitAll(Name) error { return nil }

// connPair returns an in-memory connection. Unlike net.Pipe, it lets both ends write at once, as
// happens in a failed TLS handshake.
func connPair(t testing.TB) (near, far net.Conn) {
	t.Helper()
	n := memnet.New().Host()
	l, err := n.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = n.DialContext(t.Context(), "tcp", l.Addr().String()); err == nil {
		far, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return near, far
}

// connectTLS runs the client and server handshakes over a and b and returns their joined errors.
func connectTLS(t testing.TB, a, b net.Conn, dialer, listener *Identity, expected string, admit func(Name) error) (near, far net.Conn, err error) {
	t.Helper()
	t.Cleanup(func() { a.Close(); b.Close() })
	server := tls.Server(b, listener.Gate(admit).Config())
	admitted := make(chan error, 1)
	go func() {
		err := server.HandshakeContext(t.Context())
		admitted <- err
		if err != nil {
			b.Close()
		}
	}()
	dial := dialer.Dialer(func(context.Context, string, string) (net.Conn, error) { return a, nil }, func(string) string { return expected })
	near, err = dial(t.Context(), "tcp", "the pipe")
	return near, server, errors.Join(err, <-admitted)
}

// TestMutualAuthentication checks that a handshake succeeds only if both sides accept each other.
func TestMutualAuthentication(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	noGateway := func(n Name) error {
		if n.Role == Gateway {
			return errors.New("no gateways here")
		}
		return nil
	}
	for _, c := range []struct {
		name             string
		dialer, listener *Identity
		expected         string
		admit            func(Name) error
		wantErr          string // substring of the expected error; empty for success
	}{
		{"a node, and the one it means", ours.identity(t, second), ours.identity(t, first), first.ID, admitAll, ""},
		{"the gateway", ours.identity(t, Name{Role: Gateway}), ours.identity(t, first), first.ID, admitAll, ""},
		{"another node in its place", ours.identity(t, second), ours.identity(t, first), second.ID, admitAll, "not " + second.ID},
		{"an operator in its place", ours.identity(t, second), ours.identity(t, Name{Role: Operator}), first.ID, admitAll, "certificate"},
		{"nobody in particular", ours.identity(t, second), ours.identity(t, first), "", admitAll, "nobody.invalid"},
		{"a node of another cluster", ours.identity(t, second), theirs.identity(t, first), first.ID, admitAll, "unknown authority"},
		{"a visitor from another cluster", theirs.identity(t, second), ours.identity(t, first), first.ID, admitAll, "unknown authority"},
		{
			"a visitor who is not let in", ours.identity(t, Name{Role: Gateway}), ours.identity(t, first), first.ID,
			noGateway, "no gateways here",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := connPair(t)
			_, far, err := connectTLS(t, a, b, c.dialer, c.listener, c.expected, c.admit)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("%v, want something about %q", err, c.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := Peer(far); got != c.dialer.name {
				t.Errorf("the listener took %v for %v", c.dialer.name, got)
			}
		})
	}
}

// TestCertificatesAreRenewed advances time by a year. New connections must get valid certificates,
// and an existing connection must keep working.
func TestCertificatesAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t)
		local, remote := a.identity(t, first), a.identity(t, second)
		near, far := net.Pipe()
		old, far, err := connectTLS(t, near, far, remote, local, first.ID, admitAll)
		if err != nil {
			t.Fatal(err)
		}
		serials := map[string]bool{}
		for _, later := range []time.Duration{0, time.Hour, 11 * time.Hour, time.Hour, 30 * time.Hour, 360 * 24 * time.Hour} {
			time.Sleep(later)
			near, far := net.Pipe()
			near, _, err := connectTLS(t, near, far, remote, local, first.ID, admitAll)
			if err != nil {
				t.Fatalf("%v later: %v", later, err)
			}
			serials[near.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.String()] = true
		}
		if len(serials) != 4 { // the initial one, plus renewals after 12 hours, 30 hours and 360 days
			t.Errorf("%d certificates were shown", len(serials))
		}
		go old.Write([]byte("still here"))
		b := make([]byte, 10)
		if _, err := io.ReadFull(far, b); err != nil || string(b) != "still here" {
			t.Errorf("a connection that is a year old: %q, %v", b, err)
		}
	})
}

// TestReviewDisconnectsRemovedNode checks that Review closes only the removed node's connections.
func TestReviewDisconnectsRemovedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t)
		removed := "nobody yet"
		gate := a.identity(t, first).Gate(func(n Name) error {
			if n.ID == removed {
				return errors.New("removed")
			}
			return nil
		})
		host := memnet.New().Host()
		l, err := host.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l = gate.Wrap(l)
		defer l.Close()
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				go io.Copy(conn, conn)
			}
		}()
		dial := func(n Name) (net.Conn, error) {
			conn, err := a.identity(t, n).Dialer(host.DialContext, func(string) string { return first.ID })(t.Context(), "tcp", l.Addr().String())
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { conn.Close() })
			return conn, echo(conn)
		}
		leaves, err := dial(second)
		if err != nil {
			t.Fatal(err)
		}
		stays, err := dial(Name{Role: Gateway})
		if err != nil {
			t.Fatal(err)
		}
		removed = second.ID
		gate.Review()
		if echo(leaves) == nil {
			t.Error("removed node's connection is still open")
		}
		if err := echo(stays); err != nil {
			t.Errorf("another one: %v", err)
		}
		if _, err := dial(second); err == nil {
			t.Error("removed node reconnected")
		}
		stays.Close()
	})
}

// echo writes one byte and reads it back.
func echo(conn net.Conn) error {
	if _, err := conn.Write([]byte("x")); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err
}

func TestOpenValidatesCAKey(t *testing.T) {
	a, other := newAuthority(t), newAuthority(t)
	if info, err := os.Stat(a.path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the mode of the key's file: %v, %v", info.Mode(), err)
	}
	damaged := filepath.Join(t.TempDir(), "authority.key")
	if err := os.WriteFile(damaged, []byte("-----BEGIN"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		path    string
		root    []byte
		wantErr string
	}{
		{other.path, a.root, "is not the key of this cluster's authority"},
		{damaged, a.root, "is damaged"},
		{damaged + "x", a.root, "no such file"},
		{a.path, []byte("x"), "is damaged"},
	} {
		if _, err := Open(c.path, c.root, first); err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%v, want %q", err, c.wantErr)
		}
	}
}

// TestDowngradeIsRejected checks that the server rejects TLS 1.2 and clients without a certificate.
func TestDowngradeIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t)
		local, visitor := a.identity(t, first), a.identity(t, second)
		certificate, err := visitor.certificate()
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(visitor.root)
		for name, offer := range map[string]*tls.Config{
			"TLS 1.2":        {ServerName: first.ID, RootCAs: roots, MaxVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*certificate}},
			"no certificate": {ServerName: first.ID, RootCAs: roots},
		} {
			near, far := connPair(t)
			server := tls.Server(far, local.Gate(admitAll).Config())
			go func() {
				client := tls.Client(near, offer)
				_ = client.Handshake()
				_, _ = io.Copy(io.Discard, client)
			}()
			if server.Handshake() == nil {
				t.Errorf("handshake succeeded with %s", name)
			}
			near.Close()
			far.Close()
		}
	})
}
