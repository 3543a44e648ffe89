package node_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// TestReadsOverSlowLinks checks that every node serves reads and rejects writes on links on which the Region keeps
// its leader. An RPC of Raft times out after four election timeouts.
func TestReadsOverSlowLinks(t *testing.T) {
	const ms = time.Millisecond
	for _, link := range []struct{ election, rtt time.Duration }{{2000 * ms, 600 * ms}, {500 * ms, 1600 * ms}} {
		t.Run(fmt.Sprint(link.rtt), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.NewWith(t, func(config *node.Config) {
					config.Timeouts = raftlog.Timeouts{Heartbeat: link.election, Election: link.election}
				}, 3, "us-east-1")
				c.Ready()
				key := create(c, kms.CreateKeyInput{}).KeyId
				leader := c.Leader("us-east-1")
				for rtt := 200 * ms; rtt <= link.rtt; rtt += 200 * ms { // a sudden step would depose the leader
					c.Faults(fault.Rule{Kind: fault.Delay, A: "us-east-1", B: "us-east-1", Latency: rtt / 2})
					time.Sleep(2 * time.Second)
				}
				defer c.Faults()
				var clients sync.WaitGroup
				for name := range c.Nodes {
					for _, level := range []string{"default", "strong"} {
						clients.Go(func() { useOverSlowLink(t, c.Client(name), name+", "+level, level, key) })
					}
				}
				clients.Wait()
				if now := c.Leader("us-east-1"); now != leader {
					t.Errorf("the leader changed from %s to %q", leader, now)
				}
			})
		})
	}
}

func useOverSlowLink(t *testing.T, client *kms.Client, what, level string, key *string) {
	options := []func(*kms.Options){
		noRetry,
		kms.WithAPIOptions(smithyhttp.AddHeaderValue("X-Meridian-Consistency", level)),
	}
	for range 3 {
		_, err := client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key, Plaintext: []byte("x")}, options...)
		wantCode(t, "Encrypt at "+what, err, "")
	}
	_, err := client.DeleteAlias(t.Context(), &kms.DeleteAliasInput{AliasName: new("alias/none")}, options...)
	wantCode(t, "DeleteAlias at "+what, err, "NotFoundException")
}

// TestCutOffNodeFailsFastAfterSlowLink checks that a read barrier's limit shrinks again after the link has recovered,
// although the node has a read lease and so needs no read index.
func TestCutOffNodeFailsFastAfterSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		in := &kms.DescribeKeyInput{KeyId: create(c, kms.CreateKeyInput{}).KeyId}
		follower := followerOf(c, "us-east-1")
		client := c.Client(follower)
		defer c.Faults()

		c.Faults(fault.Rule{Kind: fault.Delay, A: "us-east-1", B: "us-east-1", Latency: 100 * time.Millisecond})
		time.Sleep(2 * time.Second)
		needsReadIndex := kms.WithAPIOptions(smithyhttp.AddHeaderValue("X-Meridian-Consistency", "bounded=1"))
		must(client.DescribeKey(t.Context(), in, needsReadIndex))(t)
		c.Faults()
		time.Sleep(5 * time.Second)

		c.Faults(fault.Rule{Kind: fault.Partition, A: follower, B: "us-east-1"})
		time.Sleep(2 * time.Second)                                    // the lease expires
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // 3 s, and at most 0.5 s for a link that is not slow
		defer cancel()
		_, err := client.DescribeKey(ctx, in, noRetry)
		wantCode(t, "DescribeKey on a node that is cut off", err, "KMSInternalException")
	})
}

// TestForwardedWriteMovesToNewLeader checks that a follower does not keep waiting for a leader that has been
// replaced, whether it is still connecting to that leader or has already sent the request.
func TestForwardedWriteMovesToNewLeader(t *testing.T) {
	for _, connected := range []bool{false, true} {
		t.Run(fmt.Sprint("connected=", connected), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.New(t, 3, "us-east-1")
				c.Ready()
				client := c.Client(followerOf(c, "us-east-1"))
				if connected {
					must(client.CreateKey(t.Context(), &kms.CreateKeyInput{}))(t)
				}
				c.Faults(fault.Rule{Kind: fault.Partition, A: c.Leader("us-east-1"), B: "us-east-1"})
				defer c.Faults()
				_, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{}, noRetry)
				wantCode(t, "CreateKey during a failover", err, "")
			})
		})
	}
}

func noRetry(o *kms.Options) { o.RetryMaxAttempts = 1 }

func followerOf(c *nodetest.Cluster, region string) string {
	if first := region + "/1"; c.Leader(region) != first {
		return first
	}
	return region + "/2"
}
