package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestReplicationResumesAfterNATSOutage checks that a replica is created only once its Region's
// NATS port is reachable again.
func TestReplicationResumesAfterNATSOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		closed := true
		c := nodetest.NewWith(t, func(c *node.Config) {
			if closed && c.Node.Name == westNode {
				c.Node.NATS = "127.0.0.1:0" // differs from the address in cluster.json
			}
		}, 1, "us-east-1", "eu-west-1")
		c.Ready()
		id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
		ok(t, replicateToWest(t, c.Client(eastNode), id))
		time.Sleep(time.Minute)
		if lags := must(must(c.Connect(eastNode))(t).Lag(t.Context()))(t); len(lags) != 1 || lags[0].LinkUp || lags[0].PendingKeys != 1 {
			t.Errorf("while the port is closed: %+v", lags)
		}
		if state := describeKey(c, westNode, id).KeyState; state != gone {
			t.Errorf("the replica is %s, though no message could reach its Region", state)
		}
		closed = false
		c.Stop(westNode)
		c.Start(westNode)
		c.Ready()
		c.AwaitReplication(eastNode)
		if !decrypts(c, westNode, id, encryptOn(c, eastNode, id)) {
			t.Error("eu-west-1 cannot decrypt")
		}
	})
}
