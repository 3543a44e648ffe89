package cli

import (
	"errors"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

func TestUnreachableGatewayIsNotCalledStopped(t *testing.T) {
	c := &client.Client{
		Dir:     layout.Dir(t.TempDir()),
		Layout:  &layout.Cluster{Host: "127.0.0.1", Port: 4566},
		Network: memnet.New().Host(), // on which nothing listens
	}
	if _, err := controlClient(t.Context(), c); !errors.Is(err, errNoGateway) {
		t.Errorf("without a gateway process: got %v, want %v", err, errNoGateway)
	}

	if err := process.Gateway(c.Dir).Share(); err != nil {
		t.Fatal(err)
	}
	if _, err := controlClient(t.Context(), c); !errors.Is(err, errGatewayUnreachable) {
		t.Errorf("with a gateway process: got %v, want %v", err, errGatewayUnreachable)
	}
}
