package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestLastingPartitionWithBacklog fills a partitioned connection with prechecks, until a write times out. Virtual time
// cannot show that, because the NATS client holds a mutex during the write.
func TestLastingPartitionWithBacklog(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "lasting")
	const (
		numKeys      = 160
		policyBytes  = 8000 // fits one TLS record, because nats.go itself handles a write that fails halfway
		writeTimeout = time.Minute
	)
	policy := fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [
		{"Sid": %q, "Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}]}`,
		strings.Repeat("x", policyBytes))
	c := start(t, []string{east, west}, 1)
	primary, replica := c.retryingClient(east), c.retryingClient(west)
	var keys []string
	for range numKeys {
		keys = append(keys, primary.Make(true))
	}
	c.do(t, "lag", "--wait-converged") // the Regions are connected

	c.do(t, "partition", east, west)
	var requests sync.WaitGroup
	pace := time.NewTicker(80 * time.Millisecond) // so that the client writes one precheck at a time
	defer pace.Stop()
	for _, key := range keys {
		<-pace.C
		requests.Go(func() {
			in := &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: new(west), Policy: &policy}
			if _, err := primary.ReplicateKey(t.Context(), in); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	if _, err := c.run("lag", "--wait-converged", "--timeout", (writeTimeout + 5*time.Second).String()); err == nil {
		t.Fatal("the Regions converged during the partition")
	}
	c.do(t, "heal")

	// A dead connection would last two more minutes, until its pings run out.
	c.do(t, "lag", "--wait-converged", "--timeout", "45s")
	for _, key := range keys {
		m, err := replica.Describe(key)
		ok(t, err)
		if m.KeyState != types.KeyStateEnabled {
			t.Fatalf("the replica of %s is %s, want Enabled", key, m.KeyState)
		}
	}
}
