package node_test

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// TestCertificateRenewalUnderLoad runs clients for five minutes against nodes with one-minute
// certificates, and restarts a node to force new TLS handshakes. No request may fail after the
// SDK's retries.
func TestCertificateRenewalUnderLoad(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewWith(t, func(c *node.Config) { c.Trust.Lifetime = time.Minute }, 3, "us-east-1")
		c.Ready()
		until := time.Now().Add(5 * time.Minute)
		var callers sync.WaitGroup
		for _, name := range []string{eastNode, "us-east-1/2"} { // at least one of these forwards its writes
			callers.Go(func() {
				for client := c.Client(name); time.Now().Before(until); time.Sleep(3 * time.Second) {
					if _, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{}); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				}
			})
		}
		for range 2 {
			time.Sleep(90 * time.Second) // all initial certificates have expired by now
			c.Stop("us-east-1/3")
			c.Start("us-east-1/3")
		}
		callers.Wait()
		c.Ready()
	})
}

// TestAttackRemovedMember checks that a node removed from cluster.json loses its open connections
// and cannot make new requests, although its certificate is valid.
func TestAttackRemovedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 2, "us-east-1")
		c.Ready()
		victim, removed := c.File.Regions[0].Nodes[0], c.File.Regions[0].Nodes[1]
		c.Stop(removed.Name)
		self := must(trust.Load(c.Dir, &c.File, trust.Name{Role: trust.Node, Node: removed.Name, ID: removed.ID}))(t)
		port := forward.Listen(must(c.Network.Listen("127.0.0.1:0"))(t), forward.Hello{Cluster: c.File.ID, Region: "us-east-1", Node: removed.Name},
			self.Gate(func(trust.Name) error { return nil }), self.Dialer(c.Network.DialContext, c.File.IDAt), slog.New(slog.DiscardHandler))
		defer port.Close()
		client := forward.NewClient(port)
		defer client.Close()
		must(client.MemberStatus(t.Context(), victim.Internal))(t) // succeeds while the node is still listed
		open := must(port.DialLease(t.Context(), victim.Internal))(t)
		defer open.Close()

		next := c.File
		next.Regions = []layout.Region{next.Regions[0]}
		next.Regions[0].Nodes = []layout.Node{victim}
		ok(t, layout.WriteCluster(c.Dir, &next))
		time.Sleep(time.Minute)
		if _, err := client.MemberStatus(t.Context(), victim.Internal); err == nil {
			t.Error("the removed member's request succeeded")
		}
		_ = open.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := io.Copy(io.Discard, open); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the removed member's connection is still open")
		}
	})
}
