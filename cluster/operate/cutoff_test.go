package operate_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestCutOffLeaderHandsOver(t *testing.T) {
	sizetest.Slow(t)
	for name, tt := range map[string]struct {
		rule      func(leader string) fault.Rule
		handsOver bool
	}{
		"both ways":     {func(l string) fault.Rule { return fault.Rule{A: l, B: west} }, true},
		"outgoing only": {func(l string) fault.Rule { return fault.Rule{A: l, B: west, OneWay: true} }, true},
		"incoming only": {func(l string) fault.Rule { return fault.Rule{A: west, B: l, OneWay: true} }, true},
		"whole Region":  {func(string) fault.Rule { return fault.Rule{A: east, B: west} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 3}})
				ctx, us := t.Context(), c.KMS(east)
				key := us.Make(true)
				us.Replicate(key, c.KMS(west))
				must(t, awaitConverged(t, c))

				leader, peerLeader := c.Leader(east), c.Leader(west)
				rule := tt.rule(leader)
				rule.Kind = fault.Partition
				must(t, c.AddFaults(ctx, rule))
				must(t, second(us.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key})))
				time.Sleep(75 * time.Second)

				if now := c.Leader(east); (now != leader) != tt.handsOver {
					t.Fatalf("the leader was %s and is %s, want a handover: %t", leader, now, tt.handsOver)
				}
				if now := c.Leader(west); now != peerLeader {
					t.Errorf("%s handed over to %s, which reaches no more Regions", peerLeader, now)
				}
				if tt.handsOver {
					must(t, awaitConverged(t, c))
				}
			})
		})
	}
}
