package chaos

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// TestWritesMeetEachTransition begins each transition on new keys, and checks that a write follows at the primary and
// at the replica before the Regions have converged.
func TestWritesMeetEachTransition(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const primary, replica, keys = "us-east-1", "eu-west-1", 6
	regions := []string{primary, replica}
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(regions, ","))
		slow, err := lagprofile.Preset("aws-like")
		kmstest.OK(t, err)
		kmstest.OK(t, server.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = slow }))
		var recorded bytes.Buffer
		recorder, err := history.NewRecorder(&recorded, history.Header{})
		kmstest.OK(t, err)
		factory := newClientFactory(server.File, server.Program.Network, recorder)
		defer factory.http.CloseIdleConnections()
		random := newRand(1, streamFamilyClients)

		operations := []string{"ReplicateKey", "UpdatePrimaryRegion", "RotateKeyOnDemand", "ScheduleKeyDeletion"}
		for _, operation := range operations {
			maker := factory.newClient("maker", "", 0, nil)
			c := familyClient{client: factory.newClient(operation, "", 0, nil), random: random}
			for range 2 * keys { // half are left alone
				at := &slot{class: MovingPrimary, account: history.DefaultAccount}
				if operation == "ReplicateKey" {
					at.class = Churn
				}
				key := maker.createKey(ctx, at, primary, "")
				_, err := server.Client().AwaitConverged(ctx)
				kmstest.OK(t, err)
				c.sendMove(ctx, key, move{op: operation}, requestgen.Step{Region: primary, Other: replica})
			}
		}
		kmstest.OK(t, recorder.Close())
		h, err := history.Read(&recorded)
		kmstest.OK(t, err)

		met := map[string]bool{}
		begun := map[string]history.Entry{} // by key
		for _, e := range h.Entries {
			first, isFollowUp := begun[e.Request.Key]
			switch {
			case e.Client == "maker":
			case !isFollowUp:
				begun[e.Request.Key] = e
			case isWrite(e.Operation) && time.Duration(e.Start-first.End) < time.Millisecond:
				met[fmt.Sprint(first.Operation, " in ", e.Region)] = true
				met["repeated"] = met["repeated"] || (e.Operation == first.Operation && e.Region == first.Region)
			}
		}
		wants := []string{"repeated"}
		for _, operation := range operations {
			wants = append(wants, operation+" in "+primary, operation+" in "+replica)
		}
		if missed := slices.DeleteFunc(wants, func(want string) bool { return met[want] }); len(missed) > 0 {
			t.Errorf("no write met %q", missed)
		}
	})
}
