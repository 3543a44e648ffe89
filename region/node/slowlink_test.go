package node_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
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
		func(o *kms.Options) { o.RetryMaxAttempts = 1 },
		kms.WithAPIOptions(smithyhttp.AddHeaderValue("X-Meridian-Consistency", level)),
	}
	for range 3 {
		_, err := client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key, Plaintext: []byte("x")}, options...)
		wantCode(t, "Encrypt at "+what, err, "")
	}
	_, err := client.DeleteAlias(t.Context(), &kms.DeleteAliasInput{AliasName: new("alias/none")}, options...)
	wantCode(t, "DeleteAlias at "+what, err, "NotFoundException")
}
