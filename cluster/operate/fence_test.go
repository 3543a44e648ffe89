package operate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestFenceNamesUnpromotableReplicas(t *testing.T) {
	withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		us, eu := c.KMS(east), c.KMS(west)
		enabled, pending := us.Make(true), us.Make(true)
		us.Replicate(enabled, eu)
		us.Replicate(pending, eu)
		must(t, second(eu.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &pending})))
		must(t, c.Stop(ctx, east+"/1"))

		fencing, err := c.FenceLost(ctx, east, operate.FenceOptions{AcceptDataLoss: true})
		must(t, err)
		if len(fencing.Orphans) != 2 {
			t.Errorf("Headless = %q, want both replicas", fencing.Orphans)
		}
		const reason = "the key is pending deletion (PendingDeletion)"
		want := map[string]string{"arn:aws:kms:eu-west-1:000000000000:key/" + pending: reason}
		if diff := cmp.Diff(want, fencing.Unpromotable); diff != "" {
			t.Errorf("Unpromotable (-want +got):\n%s", diff)
		}
		wantError(t, second(c.ForcePromote(ctx, client.KeyName{ID: pending}, west, false)), nil, reason)
	})
}

func TestForcePromoteNamesRegionsToFence(t *testing.T) {
	const third = "ap-southeast-2"
	withSingleNodes(t, []string{east, west, third}, func(t *testing.T, c *bubbletest.Cluster) {
		us := c.KMS(east)
		key := us.Make(true)
		us.Replicate(key, c.KMS(west))
		us.Replicate(key, c.KMS(third))
		must(t, awaitConverged(t, c))
		must(t, c.Stop(t.Context(), east+"/1", third+"/1"))

		var notes []string
		c.Note = func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
		must(t, second(c.ForcePromote(t.Context(), client.KeyName{ID: key}, west, false)))
		if len(notes) != 1 {
			t.Fatalf("notes = %q, want one", notes)
		}
		if want := "fence " + third + " --lost"; !strings.Contains(notes[0], want) {
			t.Errorf("the note %q lacks %q", notes[0], want)
		}
	})
}

// The two surviving Regions are partitioned, so any wait for their replication lasts until its timeout.
func TestFenceWaitsOnlyForUnrecoveredKeys(t *testing.T) {
	sizetest.Slow(t)
	const third = "ap-southeast-2"
	for name, recovered := range map[string]bool{"after the recovery": true, "during the recovery": false} {
		t.Run(name, func(t *testing.T) {
			withSingleNodes(t, []string{east, west, third}, func(t *testing.T, c *bubbletest.Cluster) {
				ctx, eu := t.Context(), c.KMS(west)
				key := eu.Make(true)
				eu.Replicate(key, c.KMS(east))
				eu.Replicate(key, c.KMS(third))
				must(t, awaitConverged(t, c))

				partition := fault.Rule{Kind: fault.Partition, A: west, B: third}
				if !recovered {
					must(t, c.AddFaults(ctx, partition))
				}
				must(t, c.Stop(ctx, third+"/1"))
				must(t, second(c.RecoverRegion(ctx, third, operate.RecoverOptions{Force: true})))
				if recovered {
					must(t, awaitConverged(t, c))
					must(t, c.AddFaults(ctx, partition))
				}
				must(t, second(eu.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key})))
				must(t, c.Stop(ctx, east+"/1"))

				start := time.Now()
				fencing, err := c.FenceLost(ctx, east, operate.FenceOptions{AcceptDataLoss: true})
				must(t, err)
				if len(fencing.Keys) == 0 {
					t.Error("no key was fenced")
				}
				if waited := time.Since(start) > time.Second; waited == recovered {
					t.Errorf("the fence took %v of virtual time, want a wait only during the recovery", time.Since(start))
				}
			})
		})
	}
}

// A recovered Region lacks a key either because it has lost it, or because the replica is new. A new leader does not
// know whether its predecessor has compared the keys.
func TestFenceWaitsOnlyForLostReplicas(t *testing.T) {
	sizetest.Slow(t)
	const third = "ap-southeast-2"
	for name, tt := range map[string]struct{ newReplica, newLeader, newPrimary, lost bool }{
		"new replica":                   {newReplica: true},
		"new leader":                    {newLeader: true},
		"new replica and leader":        {newReplica: true, newLeader: true},
		"lost replica":                  {lost: true},
		"lost replica of a new primary": {lost: true, newPrimary: true}, // which has no report from it
	} {
		t.Run(name, func(t *testing.T) {
			withSingleNodes(t, []string{east, west, third}, func(t *testing.T, c *bubbletest.Cluster) {
				ctx, eu := t.Context(), c.KMS(west)
				primary := eu
				if tt.newPrimary {
					primary = c.KMS(east)
				}
				key := primary.Make(true)
				primary.Replicate(key, c.KMS(third))
				must(t, awaitConverged(t, c))

				partition := fault.Rule{Kind: fault.Partition, A: west, B: third}
				if tt.lost {
					must(t, c.AddFaults(ctx, partition))
				}
				if tt.newPrimary {
					primary.Replicate(key, eu)
					primary.Promote(key, eu)
				}
				must(t, c.Stop(ctx, third+"/1"))
				must(t, second(c.RecoverRegion(ctx, third, operate.RecoverOptions{Force: true, Empty: true})))
				if !tt.lost {
					must(t, awaitConverged(t, c))
					must(t, c.AddFaults(ctx, partition))
				}
				if tt.newReplica {
					in := &kms.ReplicateKeyInput{KeyId: new(eu.Make(true)), ReplicaRegion: new(third)}
					must(t, second(eu.ReplicateKey(ctx, in)))
				}
				if tt.newLeader {
					must(t, c.Restart(ctx, west+"/1"))
				}
				must(t, c.Stop(ctx, east+"/1"))

				start := time.Now()
				must(t, second(c.FenceLost(ctx, east, operate.FenceOptions{AcceptDataLoss: true})))
				if waited := time.Since(start) > 5*time.Second; waited != tt.lost {
					t.Errorf("the fence took %v of virtual time, want a wait: %t", time.Since(start), tt.lost)
				}
			})
		})
	}
}

// A Region that was fenced before the recovery counts too, and only a fence that accepts the loss ends the wait.
func TestFenceDuringRecoveryMustAcceptLoss(t *testing.T) {
	withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us := t.Context(), c.KMS(east)
		key := us.Make(true)
		us.Replicate(key, c.KMS(west))
		must(t, awaitConverged(t, c))
		must(t, c.Stop(ctx, west+"/1"))
		must(t, second(c.FenceLost(ctx, west, operate.FenceOptions{})))
		must(t, c.Stop(ctx, east+"/1"))
		must(t, second(c.RecoverRegion(ctx, east, operate.RecoverOptions{Force: true})))

		_, err := c.FenceLost(ctx, west, operate.FenceOptions{Force: true})
		wantError(t, err, operate.ErrNotLost, "--accept-data-loss")
		status, err := c.Client().Status(ctx)
		must(t, err)
		if wait := status.Regions[0].RecoveryWait; wait == nil || !slices.Equal(wait.Awaited, []string{west}) {
			t.Errorf("status shows the recovery waiting for %v, want %s", wait, west)
		}

		must(t, second(c.FenceLost(ctx, west, operate.FenceOptions{AcceptDataLoss: true})))
		must(t, second(us.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key})))
	})
}
