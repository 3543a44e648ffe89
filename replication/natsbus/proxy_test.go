package natsbus_test

import (
	"bufio"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"math/big"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// proxiedServer starts a server with TLS on a listener of its own, and returns a function that connects to it.
func proxiedServer(
	t *testing.T, log io.Writer, options ...func(*tls.Config),
) (*natsbus.Server, func() net.Conn) {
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
	settings := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}}
	for _, option := range options {
		option(settings)
	}
	n := memory()
	listener, err := n.Listen("127.0.0.1:0")
	must(err)
	server, err := natsbus.StartServer(natsbus.ServerConfig{
		Node:     "eu-west-1/1",
		Region:   west,
		Addr:     "127.0.0.1:0",
		Listener: listener,
		Logger:   slog.New(slog.NewTextHandler(log, nil)),
		TLS:      settings,
	})
	must(err)
	t.Cleanup(server.Close)

	return server, func() net.Conn {
		conn, err := n.DialContext(t.Context(), "tcp", server.Addr())
		must(err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

// greetedClient connects to a new proxiedServer, and reads the INFO line.
func greetedClient(t *testing.T) (*natsbus.Server, net.Conn) {
	t.Helper()
	server, dial := proxiedServer(t, io.Discard)
	conn := dial()
	wantInfo(t, conn)
	return server, conn
}

func wantInfo(t *testing.T, conn net.Conn) {
	t.Helper()
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(line, "INFO ") {
		t.Fatalf("the server sent %q, want its INFO line", line)
	}
}

func TestReloadWaitsForNoHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, conn := greetedClient(t)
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
		_, conn := greetedClient(t)
		if _, err := io.WriteString(conn, "CONNECT {}\r\nPING\r\n"); err != nil {
			t.Fatal(err)
		}
		if response, _ := io.ReadAll(conn); len(response) > 0 {
			t.Errorf("a plaintext client got the response %q", response)
		}
	})
}

// TestHandshakeExposesConnectionState checks what trust.Gate needs in order to disconnect a removed node.
func TestHandshakeExposesConnectionState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		accepted := make(chan net.Conn, 1)
		_, dial := proxiedServer(t, io.Discard, func(settings *tls.Config) {
			settings.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
				accepted <- hello.Conn
				return nil, nil
			}
		})
		client := tls.Client(dial(), &tls.Config{InsecureSkipVerify: true})
		wantInfo(t, client)

		conn := <-accepted
		if closed, known := network.Closed(conn); closed || !known {
			t.Errorf("open connection: closed = %t, known = %t", closed, known)
		}
		conn.Close()
		if closed, _ := network.Closed(conn); !closed {
			t.Error("the closed connection counts as open")
		}
	})
}

func TestUnfinishedHandshakeIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, conn := greetedClient(t)
		if err := conn.SetReadDeadline(time.Now().Add(5 * time.Minute)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(conn); err != nil {
			t.Errorf("the server kept the connection open: %v", err)
		}
	})
}

func TestTLSFirstOnListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, dial := proxiedServer(t, io.Discard)
		wantInfo(t, tls.Client(dial(), &tls.Config{InsecureSkipVerify: true}))

		// The handshake of a client behind a slow link arrives late.
		slow := dial()
		wantInfo(t, slow)
		if err := tls.Client(slow, &tls.Config{InsecureSkipVerify: true}).Handshake(); err != nil {
			t.Errorf("a handshake after the INFO line: %v", err)
		}
	})
}

func TestListenerLogsFailedHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		_, dial := proxiedServer(t, &log)
		for _, probe := range []string{"", "CONNECT {}\r\n"} {
			conn := dial()
			wantInfo(t, conn)
			if _, err := io.WriteString(conn, probe); err != nil {
				t.Fatal(err)
			}
			_, _ = io.ReadAll(conn) // waits until the server disconnects
		}
		closed := dial()
		wantInfo(t, closed)
		closed.Close()
		synctest.Wait()
		if strings.Contains(log.String(), "handshake") {
			t.Errorf("a client that never started TLS caused a warning:\n%s", &log)
		}

		if err := tls.Client(dial(), &tls.Config{ServerName: "another"}).Handshake(); err == nil {
			t.Fatal("the client accepted a certificate for another name")
		}
		synctest.Wait()
		if !strings.Contains(log.String(), `level=WARN msg="TLS handshake error`) {
			t.Errorf("the log has no warning about the handshake:\n%s", &log)
		}
	})
}
