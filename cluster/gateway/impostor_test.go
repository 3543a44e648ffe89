package gateway_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestAttackNodeImpostor runs a fake server on the ports of a stopped node. The server claims to be
// ready but must receive no requests, since it could read plaintexts and return forged data keys.
func TestAttackNodeImpostor(t *testing.T) { synctest.Test(t, testAttackNodeImpostor) }

func testAttackNodeImpostor(t *testing.T) {
	c := nodetest.New(t, 2, "us-east-1")
	c.Ready()
	url := "http://" + startGateway(t, c)
	admin := &client.Client{Layout: &c.File, Network: c.Network}
	client := kms.New(kms.Options{Region: "us-east-1", BaseEndpoint: &url, HTTPClient: c.HTTP, Credentials: c.Caller})
	ready := func(want int) bool {
		o, err := gateway.FetchOverview(t.Context(), admin)
		return err == nil && len(o.Regions[0].Ready) == want
	}
	c.Eventually("the gateway knows both nodes", func() bool { return ready(2) })
	key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
	if err != nil {
		t.Fatal(err)
	}

	const dead = "us-east-1/2"
	c.Stop(dead)
	n, _ := c.File.Node(dead)
	var visits, calls atomic.Int32
	impostor := &http.Server{
		ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateNew {
				visits.Add(1)
			}
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("X-Amz-Target") != "" {
				calls.Add(1)
			}
			w.Write([]byte("{}"))
		}),
	}
	t.Cleanup(func() { impostor.Close() })
	for _, addr := range []string{n.KMS, n.Internal} {
		l, err := c.Network.Listen(addr)
		if err != nil {
			t.Fatal(err)
		}
		go impostor.Serve(l)
	}
	c.Eventually("the gateway has probed the impostor", func() bool { return visits.Load() >= 2 })
	var callers sync.WaitGroup
	for range 10 {
		callers.Go(func() {
			// The remaining node has no quorum, so the request may fail. It only must not reach the
			// impostor.
			_, _ = client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.KeyMetadata.KeyId, Plaintext: []byte("secret")},
				func(o *kms.Options) { o.RetryMaxAttempts = 1 })
		})
	}
	callers.Wait()
	if n := calls.Load(); n > 0 {
		t.Errorf("the impostor got %d calls", n)
	}
}

// TestHTTPAndHTTPSOnOnePort checks that the gateway accepts both TLS and plaintext on the same
// port.
func TestHTTPAndHTTPSOnOnePort(t *testing.T) { synctest.Test(t, testHTTPAndHTTPSOnOnePort) }

func testHTTPAndHTTPSOnOnePort(t *testing.T) {
	c := nodetest.New(t, 1, "us-east-1")
	c.Ready()
	addr := startGateway(t, c)
	var bundle []byte
	c.Eventually("the gateway serves the CA certificate", func() bool {
		resp, err := c.HTTP.Get("http://" + addr + "/_meridian/authority.pem")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		bundle, err = io.ReadAll(resp.Body)
		return err == nil
	})
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(bundle) {
		t.Fatalf("not a PEM certificate: %s", bundle)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return c.Network.DialContext(ctx, "tcp", addr)
	}
	web := &http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer web.CloseIdleConnections()
	_, port, _ := net.SplitHostPort(addr)
	for _, url := range []string{"https://" + addr, "https://localhost:" + port, "http://" + addr} {
		client := kms.New(kms.Options{Region: "us-east-1", BaseEndpoint: &url, HTTPClient: web, Credentials: c.Caller})
		created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		big := make([]byte, 4096) // large enough that the request and response each take several reads
		sealed, err := client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: created.KeyMetadata.KeyId, Plaintext: big})
		if err == nil {
			_, err = client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob})
		}
		if err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	awsConfig := &tls.Config{RootCAs: roots, ServerName: "kms.us-east-1.amazonaws.com"}
	conn, err := c.Network.DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := tls.Client(conn, awsConfig).Handshake(); err == nil {
		t.Error("the gateway's certificate is valid for an AWS host name")
	}
}

// startGateway runs a gateway for the cluster and returns its address.
func startGateway(t *testing.T, c *nodetest.Cluster) string {
	t.Helper()
	file := c.File
	gw := gateway.New(gateway.Config{File: &file, Dir: c.Dir, Network: c.Network, Log: slog.New(slog.DiscardHandler)})
	ended := make(chan error, 1)
	go func() { ended <- gw.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return file.Addr(file.Port)
}
