package client

import (
	"net/http"
	"os"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

func TestGatewayHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		c := &Client{Dir: layout.Dir(t.TempDir()), Layout: &layout.Cluster{Host: "127.0.0.1", Port: 4566}, Network: host}
		if err := process.Gateway(c.Dir).Share(); err != nil {
			t.Fatal(err)
		}
		if c.gatewayHangs(t.Context(), os.Getpid()) {
			t.Error("a gateway whose port refuses connections counts as hung")
		}

		listener, err := host.Listen(c.Layout.Addr(c.Layout.Port))
		if err != nil {
			t.Fatal(err)
		}
		unblocked := make(chan struct{})
		server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-unblocked })}
		go server.Serve(listener)
		defer server.Close()

		if !c.gatewayHangs(t.Context(), os.Getpid()) {
			t.Error("a gateway that never responds does not count as hung")
		}
		close(unblocked)
		if c.gatewayHangs(t.Context(), os.Getpid()) {
			t.Error("a gateway that responds counts as hung")
		}
	})
}
