package natsbus_test

import (
	"bufio"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/replication/natsbus"
)

// greetedClient starts a server with TLS on a listener of its own, connects to it, and reads the INFO line.
func greetedClient(t *testing.T, silent bool) (*natsbus.Server, net.Conn) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	public, private, err := ed25519.GenerateKey(nil)
	must(err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(nil, template, template, public, private)
	must(err)
	n := memory()
	listener, err := n.Listen("127.0.0.1:0")
	must(err)
	server, err := natsbus.StartServer(natsbus.ServerConfig{
		Node:     "eu-west-1/1",
		Region:   west,
		Addr:     "127.0.0.1:0",
		Listener: listener,
		Silent:   silent,
		TLS:      &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}},
	})
	must(err)
	t.Cleanup(server.Close)

	conn, err := n.DialContext(t.Context(), "tcp", server.Addr())
	must(err)
	t.Cleanup(func() { conn.Close() })
	line, err := bufio.NewReader(conn).ReadString('\n')
	must(err)
	if !strings.HasPrefix(line, "INFO ") {
		t.Fatalf("the server sent %q, want its INFO line", line)
	}
	return server, conn
}

func TestReloadWaitsForNoHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, conn := greetedClient(t, false)
		if _, err := conn.Write([]byte{0x16, 3, 1, 2, 0, 1}); err != nil { // the start of a ClientHello
			t.Fatal(err)
		}
		synctest.Wait()

		// A reload that waits for the handshake's mutex stops virtual time, and so hangs.
		start := time.Now()
		if err := server.SetUsers([]natsbus.User{{Region: east, NKey: newRegion(t, east).nkey}}); err != nil {
			t.Fatal(err)
		}
		if rest, _ := io.ReadAll(conn); len(rest) > 0 {
			t.Errorf("the server sent %q before it closed the connection", rest)
		}
		if waited := time.Since(start); waited > 0 {
			t.Errorf("the reload and the disconnection took %v of virtual time, want none", waited)
		}
	})
}

func TestListenerRequiresTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, conn := greetedClient(t, false)
		if _, err := io.WriteString(conn, "CONNECT {}\r\nPING\r\n"); err != nil {
			t.Fatal(err)
		}
		if response, _ := io.ReadAll(conn); len(response) > 0 {
			t.Errorf("a plaintext client got the response %q", response)
		}
	})
}

func TestUnfinishedHandshakeIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, conn := greetedClient(t, false)
		if err := conn.SetReadDeadline(time.Now().Add(5 * time.Minute)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(conn); err != nil {
			t.Errorf("the server kept the connection open: %v", err)
		}
	})
}

func TestTLSFirstHasNoEffectOnListener(t *testing.T) {
	for _, silent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			server, conn := greetedClient(t, silent)
			if waited := time.Since(start); waited > 0 {
				t.Errorf("silent=%t: the INFO line came after %v of virtual time, want none", silent, waited)
			}

			if err := server.RequireTLSFirst(); err != nil {
				t.Fatal(err)
			}
			if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("silent=%t: a read returned %v, want the client to stay connected", silent, err)
			}
		})
	}
}
