package xks_test

import (
	"log/slog"
	"net"
	"testing"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
)

// BenchmarkEncrypt measures the throughput of a client and proxy over loopback TLS.
func BenchmarkEncrypt(b *testing.B) {
	p, err := xksproxy.Open(b.TempDir(), host, slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go func() { _ = p.Serve(b.Context(), l) }()
	routes, access := b.TempDir(), p.Settings().Credentials[0]
	if err := p.Route(l.Addr().String()).Save(routes, host); err != nil {
		b.Fatal(err)
	}
	c := xks.New(keymanager.Settings{
		Region: "us-east-1", Endpoint: "https://" + host, Path: p.Settings().Path, AccessKeyID: access.AccessKeyID, Secret: access.Secret,
	}, xks.Options{Routes: routes})
	defer c.Close()
	b.ReportAllocs()
	b.SetParallelism(8)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := c.Encrypt(b.Context(), use("Encrypt", "key-1"), make([]byte, 64), make([]byte, 64)); err != nil {
				b.Error(err)
				return
			}
		}
	})
}
