package operate_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// TestLossReportRanksReplicas checks that the loss report marks a replica that missed the primary's
// last update as behind the other replica.
func TestLossReportRanksReplicas(t *testing.T) {
	const third = "ap-southeast-2"
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Nodes: 1}})
		key, other := c.KMS(east).Make(true), c.KMS(east).Make(true)
		for _, id := range []string{key, other} {
			c.KMS(east).Replicate(id, c.KMS(west))
			c.KMS(east).Replicate(id, c.KMS(third))
		}
		c.Verify()
		must(t, c.Kill(t.Context(), third+"/1"))
		_, err := c.KMS(east).EnableKeyRotation(t.Context(), &kms.EnableKeyRotationInput{KeyId: &key})
		must(t, err)
		time.Sleep(time.Second)
		must(t, c.Kill(t.Context(), east+"/1", west+"/1"))
		must(t, c.Start(t.Context(), third+"/1"))
		c.Leader(third)
		must(t, c.Start(t.Context(), west+"/1"))
		c.Leader(west)
		losses, _, err := c.Client().Loss(t.Context(), []string{east}, key)
		must(t, err)
		ranked := losses[0].Abilities
		if len(ranked) != 2 {
			t.Fatalf("replicas without the primary = %+v, want exactly 2", ranked)
		}
		if ranked[0].Behind != "" {
			t.Errorf("the first replica is behind %s, want the newest one first", ranked[0].Behind)
		}
		if ranked[1].Region != third {
			t.Errorf("second replica = %q, want %q", ranked[1].Region, third)
		}
		if ranked[1].Behind != west {
			t.Errorf("the second replica is behind %q, want %s", ranked[1].Behind, west)
		}
	})
}
