package trust

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestExternalCertificate checks that an external certificate is served for its host name, reloaded
// on renewal and kept if its files are deleted or become unusable. Other names get a certificate from
// the cluster CA.
func TestExternalCertificate(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	dir := t.TempDir()
	given := &ExternalCert{Certificate: filepath.Join(dir, "kms.crt"), Key: filepath.Join(dir, "kms.key"), Log: slog.New(slog.DiscardHandler)}
	changed := time.Now()
	write := func(path string, block *pem.Block) {
		t.Helper()
		changed = changed.Add(time.Second) // file modification times have coarse resolution
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil || os.Chtimes(path, changed, changed) != nil {
			t.Fatal(err)
		}
	}
	renew := func() []byte {
		t.Helper()
		issuer, now := theirs.identity(t, Name{Role: Operator}), time.Now()
		issued, err := issuer.issue(&x509.Certificate{DNSNames: []string{"kms.example.com"}, NotAfter: now.Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}, now)
		if err != nil {
			t.Fatal(err)
		}
		key, err := x509.MarshalPKCS8PrivateKey(issued.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		write(given.Certificate, &pem.Block{Type: "CERTIFICATE", Bytes: issued.Certificate[0]})
		write(given.Key, &pem.Block{Type: keyBlock, Bytes: key})
		return issued.Certificate[0]
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	renew()
	callers := ours.identity(t, Name{Role: Gateway}).ClientListener(l, given)
	go func() {
		for {
			conn, err := callers.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = conn.Read(make([]byte, 1)); conn.Close() }()
		}
	}()
	served := func(name string, by authority) []byte {
		t.Helper()
		root, err := x509.ParseCertificate(by.root)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(root)
		conn, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{ServerName: name, RootCAs: roots})
		if err != nil {
			t.Errorf("connecting by %s: %v", name, err)
			return nil
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].Raw
	}
	removeKey := func() {
		t.Helper()
		if err := os.Remove(given.Key); err != nil {
			t.Fatal(err)
		}
	}

	removeKey() // before the first connection
	served("kms.example.com", theirs)
	for range 2 {
		if issued := renew(); string(served("kms.example.com", theirs)) != string(issued) {
			t.Error("another certificate than the newest was shown")
		}
		served("localhost", ours)
		served("127.0.0.1", ours)
	}
	write(given.Key, &pem.Block{Type: "HALF A KEY"})
	served("kms.example.com", theirs)

	removeKey()
	if err := syscall.Mkfifo(given.Key, 0o600); err != nil { // opening it would block
		t.Fatal(err)
	}
	served("kms.example.com", theirs)
}
