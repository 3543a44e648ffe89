package node_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

const dayMillis = 24 * 60 * 60 * 1000

// advance sets the clock offset on each leader to the given number of days, and waits until all
// overdue key actions have run.
func advance(c *nodetest.Cluster, days int64, leaders ...string) {
	c.T.Helper()
	for _, name := range leaders {
		client := must(c.Connect(name))(c.T)
		k, err := client.AdvanceClock(c.T.Context(), days*dayMillis)
		if err != nil || k.OffsetMillis != days*dayMillis {
			c.T.Fatalf("%s: %+v, %v", name, k, err)
		}
		c.Eventually(name+" has run all overdue actions", func() bool {
			k, err := client.Clock(c.T.Context())
			return err == nil && !k.Overdue
		})
	}
}

// TestPrimaryDeletionWaitsForReplica checks that a primary's waiting period starts only after its
// last replica is deleted, so two 7-day windows take 14 days.
func TestPrimaryDeletionWaitsForReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		id := replicated(c, kms.CreateKeyInput{})
		for _, name := range []string{westNode, eastNode} {
			must(c.Client(name).ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: id, PendingWindowInDays: new(int32(7))}))(t)
		}
		for _, then := range []struct {
			days          int64
			primary, copy types.KeyState
		}{
			{6, types.KeyStatePendingReplicaDeletion, types.KeyStatePendingDeletion},
			{7, types.KeyStatePendingDeletion, gone},
			{13, types.KeyStatePendingDeletion, gone},
			{14, gone, gone},
		} {
			advance(c, then.days, eastNode, westNode)
			time.Sleep(10 * time.Second) // wait for replication
			if e, w := describeKey(c, eastNode, id).KeyState, describeKey(c, westNode, id).KeyState; e != then.primary || w != then.copy {
				t.Fatalf("after %d days the primary is %s, the replica %s", then.days, e, w)
			}
		}
	})
}

func TestAdminClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		client, key := must(c.Connect(eastNode))(t), create(c, kms.CreateKeyInput{})
		fresh := must(client.Clock(t.Context()))(t)
		if fresh.OffsetMillis != 0 {
			t.Errorf("a new node's clock offset = %v, want 0", fresh.OffsetMillis)
		}
		if fresh.Next != nil {
			t.Errorf("a new node's scheduled work = %v, want nil", fresh.Next)
		}
		if fresh.Region != "us-east-1" {
			t.Errorf("the clock's Region = %q, want us-east-1", fresh.Region)
		}
		must(c.Client(eastNode).EnableKeyRotation(t.Context(), &kms.EnableKeyRotationInput{KeyId: key.KeyId, RotationPeriodInDays: new(int32(90))}))(t)
		next := must(client.Clock(t.Context()))(t).Next
		if next == nil {
			t.Fatal("no work is scheduled, want a rotation")
		}
		if next.Key != *key.KeyId {
			t.Errorf("key of the scheduled work = %q, want %q", next.Key, *key.KeyId)
		}
		if next.Action != "automatic rotation" {
			t.Errorf("scheduled work = %q, want %q", next.Action, "automatic rotation")
		}
		for _, offset := range []int64{-1, 1 << 60} {
			if _, err := client.AdvanceClock(t.Context(), offset); err == nil || !strings.Contains(err.Error(), "is not between") {
				t.Errorf("offset %d: %v", offset, err)
			}
		}
		advance(c, 91, eastNode)
		c.Stop(eastNode) // the offset must survive a restart
		c.Start(eastNode)
		c.Ready()
		if now := describeKey(c, eastNode, key.KeyId); now.CurrentKeyMaterialId == nil || *now.CurrentKeyMaterialId == *key.CurrentKeyMaterialId {
			t.Errorf("90 days and one later the key has its first material: %+v", now)
		}
		if k, err := must(c.Connect(eastNode))(t).Clock(t.Context()); err != nil || k.OffsetMillis != 91*dayMillis {
			t.Errorf("after a restart: %+v, %v", k, err)
		}
	})
}
