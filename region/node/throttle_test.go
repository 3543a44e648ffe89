package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region/api/throttle"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestThrottling checks that writes through any node are counted once, on the leader, and that each
// of three nodes enforces a third of the read quota.
func TestThrottling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewWith(t, func(config *node.Config) { config.Throttle = throttle.Profile{"CreateAlias": 0.1, "ListKeys": 0.3} }, 3, "us-east-1")
		c.Ready()
		ctx, key, names := t.Context(), create(c, kms.CreateKeyInput{}).KeyId, c.File.Regions[0].Names()
		once := func(o *kms.Options) { o.RetryMaxAttempts = 1 }
		alias := 0
		makeAlias := func(name string, options ...func(*kms.Options)) error {
			alias++
			_, err := c.Client(name).CreateAlias(ctx, &kms.CreateAliasInput{AliasName: new(fmt.Sprint("alias/", alias)), TargetKeyId: key}, options...)
			return err
		}
		for range 2 {
			created, listed := 0, 0
			for i := range 9 {
				if err := makeAlias(names[i%3], once); err == nil {
					created++
				} else {
					wantCode(t, "CreateAlias", err, "ThrottlingException")
				}
				if _, err := c.Client(names[i%3]).ListKeys(ctx, nil, once); err == nil {
					listed++
				} else {
					wantCode(t, "ListKeys", err, "ThrottlingException")
				}
			}
			if created != 1 || listed != 3 {
				t.Errorf("%d CreateAlias requests succeeded, want 1 per Region; %d ListKeys requests succeeded, want 1 per node", created, listed)
			}
			time.Sleep(10 * time.Second)
		}
		for range 5 {
			wantCode(t, "an SDK that tries again", makeAlias(names[1], func(o *kms.Options) { o.RetryMaxAttempts = 10 }), "")
		}
	})
}
