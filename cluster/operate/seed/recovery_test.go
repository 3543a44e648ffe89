package seed_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestApplyWaitsForRecovery(t *testing.T) {
	const key = "aliases: [alias/orders], replicas: [{region: eu-west-1}]"
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := twoRegions(t, layout.Fixed{})
		_, err := applyKeys(t, c, key)
		kmstest.OK(t, err)

		kmstest.OK(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
		kmstest.OK(t, c.Stop(ctx, east+"/1"))
		_, err = c.RecoverRegion(ctx, east, operate.RecoverOptions{Empty: true, Force: true})
		kmstest.OK(t, err)
		healed := make(chan error, 1)
		time.AfterFunc(time.Second, func() { healed <- c.Heal(ctx, "", "") })

		_, err = applyKeys(t, c, key)
		kmstest.OK(t, err)
		kmstest.OK(t, <-healed)
		_, err = c.KMS(east).Describe("alias/orders")
		kmstest.OK(t, err)
	})
}
