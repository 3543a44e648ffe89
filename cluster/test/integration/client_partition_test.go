package integration_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// TestKeyHistoryAcrossPartition follows one key through a partition and a change of primary. It
// checks the per-Region comparison, point-in-time states and the merged event stream.
func TestKeyHistoryAcrossPartition(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const east, west = "us-east-1", "eu-west-1"
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 1}})
		ctx, us := t.Context(), c.KMS(east)
		name := client.KeyName{ID: us.Make(true)}
		us.Replicate(name.ID, c.KMS(west))
		states := func(at adminapi.KeyQuery, regions ...string) view.Comparison {
			t.Helper()
			all, silent, err := c.Client().KeyStates(ctx, regions, name, at)
			if err != nil || len(silent) > 0 {
				t.Fatal(silent, err)
			}
			return view.CompareRegions(all)
		}
		c.Verify()
		if quiet := states(adminapi.KeyQuery{}, east, west); len(quiet.Behind)+len(quiet.Violations)+quiet.Differing(view.Shared) > 0 {
			t.Errorf("Regions differ after convergence: %+v", quiet)
		}

		kmstest.OK(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
		_, err := us.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &name.ID})
		kmstest.OK(t, err)
		partitioned := states(adminapi.KeyQuery{}, east, west)
		if len(partitioned.Behind) != 1 {
			t.Fatalf("Regions behind during the partition = %+v, want exactly 1", partitioned.Behind)
		}
		if want := west + " is behind " + east; !strings.HasPrefix(partitioned.Behind[0], want) {
			t.Errorf("comparison = %q, want the prefix %q", partitioned.Behind[0], want)
		}
		if len(partitioned.Violations) != 0 {
			t.Errorf("violations during the partition = %+v, want none", partitioned.Violations)
		}
		if partitioned.States[0].Own.Obligations[0].To != west {
			t.Errorf("target of the pending replication = %q, want %q", partitioned.States[0].Own.Obligations[0].To, west)
		}
		lags, _, err := c.Client().KeyLags(ctx, &name)
		kmstest.OK(t, err)
		behind := lags.Behind()
		if len(behind) != 1 {
			t.Fatalf("lagging links during the partition = %+v, want exactly 1", behind)
		}
		if behind[0].To != west {
			t.Errorf("lagging Region = %q, want %q", behind[0].To, west)
		}
		if behind[0].Records != 1 {
			t.Errorf("pending key records = %v, want 1", behind[0].Records)
		}
		if behind[0].Received == behind[0].Newest {
			t.Errorf("the lagging Region has the newest version %v, want an older one", behind[0].Received)
		}
		kmstest.OK(t, c.Heal(ctx, "", ""))

		kmstest.OK(t, c.PauseSync(ctx, west, true))
		_, err = us.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &name.ID})
		kmstest.OK(t, err)
		minute, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if _, err := c.Client().AwaitConverged(minute); err == nil || !strings.Contains(err.Error(), "(replication is paused)") {
			t.Errorf("AwaitConverged while replication to %s is paused: %v", west, err)
		}
		kmstest.OK(t, c.PauseSync(ctx, west, false))
		us.Promote(name.ID, c.KMS(west))
		c.Verify()

		for _, then := range partitioned.States { // point-in-time queries return the states seen during the partition
			if now := states(adminapi.KeyQuery{Seq: then.Seq}, then.Region).States[0]; now.Shared.Version != then.Shared.Version || now.Own.State != then.Own.State {
				t.Errorf("%s at record %d: got %+v, want %+v", then.Region, then.Seq, now.Shared, then.Shared)
			}
		}

		// Each Region's events must be in log order, and every event must come after its cause.
		type position struct {
			region string
			seq    uint64
			i      int
		}
		var seen []position
		var types []string
		messages := 0
		kmstest.OK(t, c.Client().Events(ctx, nil, adminapi.EventQuery{Key: name.ID}, func(e *timeline.Entry) error {
			at := position{e.Region, e.Seq, e.I}
			if slices.ContainsFunc(seen, func(p position) bool {
				return p.region == at.region && (p.seq > at.seq || p.seq == at.seq && p.i >= at.i)
			}) {
				t.Errorf("%v is out of log order", at)
			}
			if e.From != nil {
				messages++
				if !slices.Contains(seen, position{e.From.Region, e.From.Seq, e.From.I}) {
					t.Errorf("%v %s precedes its cause %+v", at, e.Text, e.From)
				}
			}
			seen, types = append(seen, at), append(types, e.Type)
			return nil
		}))
		for _, event := range []string{"ReplicaCreated", "RotationStarted", "RotationActivated", "HandoffBegun", "PrimaryTaken"} {
			if !slices.Contains(types, event) || messages < 8 {
				t.Errorf("missing event %s or too few messages (%d) in %q", event, messages, types)
			}
		}
	})
}
