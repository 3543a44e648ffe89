package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/client"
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

		fencing, err := c.FenceLost(ctx, east, false)
		must(t, err)
		if len(fencing.Headless) != 2 {
			t.Errorf("Headless = %q, want both replicas", fencing.Headless)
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
