package natsbus_test

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/replication/bustest"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// TestServerSendsNothingBeforeTLS checks that peers can connect, and that a plaintext client receives nothing.
func TestServerSendsNothingBeforeTLS(t *testing.T) {
	web := httptest.NewTLSServer(nil) // used only for its certificate
	defer web.Close()
	trusted := web.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	a, b := newRegion(t, east), newRegion(t, west)
	server, err := natsbus.StartServer(natsbus.ServerConfig{
		Node: "eu-west-1/1", Region: west, Addr: "127.0.0.1:0", Users: []natsbus.User{{Region: east, NKey: a.nkey}, {Region: west, NKey: b.nkey}},
		TLS: &tls.Config{Certificates: web.TLS.Certificates, MinVersion: tls.VersionTLS13},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	b.servers = []*natsbus.Server{server}
	there := natsbus.New(natsbus.Config{Region: west, NKey: b.nkey, Sign: b.key.Sign, Server: server})
	defer there.Close()
	bustest.Serve(t, there, respondWith("here"))
	here := natsbus.New(natsbus.Config{
		Region: east, NKey: a.nkey, Sign: a.key.Sign, Peers: map[string][]natsbus.Node{west: b.nodes()},
		TLS: func(string) *tls.Config {
			return &tls.Config{RootCAs: trusted, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS13}
		},
	})
	defer here.Close()
	if got, err := request(t, here, west); err != nil || got != "here" {
		t.Errorf("response = %q, %v; want %q", got, err, "here")
	}

	conn, err := net.Dial("tcp", server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	word := make([]byte, 4)
	_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if n, err := conn.Read(word); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a plaintext client read %q, %v", word[:n], err)
	}
}
