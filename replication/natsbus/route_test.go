package natsbus_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// TestRemovingUnresponsiveNodeAbortsDial simulates a host that lost power after accepting a
// connection. Removing its node must not block, and must fail the waiting request.
func TestRemovingUnresponsiveNodeAbortsDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bus := natsbus.New(natsbus.Config{
			Region: east, Peers: map[string][]natsbus.Node{west: {{Name: west + "/1", Addr: "127.0.0.1:1"}}},
			Dial: func(context.Context, string, string) (net.Conn, error) {
				silent, _ := net.Pipe()
				return silent, nil
			},
		})
		defer bus.Close()
		requested := make(chan error)
		go func() {
			_, err := bus.Request(t.Context(), west, replication.Kind("record"), nil)
			requested <- err
		}()
		synctest.Wait()
		began := time.Now()
		bus.SetNodes(west, nil)
		if took := time.Since(began); took > 0 {
			t.Errorf("removing the node took %v", took)
		}
		if err := <-requested; err == nil {
			t.Error("request to a removed node succeeded")
		}
	})
}
