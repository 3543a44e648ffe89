package operate_test

import (
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func TestLagChangeRestartsTimeLimitOfMove(t *testing.T) {
	withFamily(t, []string{east, west}, func(f *shreddedFamily) {
		ctx := f.t.Context()
		setLag := func(p lagprofile.Profile) {
			must(f.t, f.c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = p }))
		}
		advance := func(d time.Duration) { must(f.t, f.c.AdvanceClock(ctx, d, func(view.DueEvent) error { return nil })) }
		f.user(east).Replicate(f.key, f.user(west))
		f.converge()

		instant := lagprofile.Profile{Name: "instant"}
		slow, err := lagprofile.ParseDist("10h")
		must(f.t, err)
		setLag(instant.With(lagprofile.Link{}, true, lagprofile.Primary, slow))
		must(f.t, f.c.Stop(ctx, west+"/1"))
		must(f.t, second(f.user(east).UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: &f.key, PrimaryRegion: new(west)})))
		time.Sleep(2 * time.Minute)

		setLag(instant)
		time.Sleep(20 * time.Second)
		f.wantState(east, f.key, types.KeyStateUpdating)
		time.Sleep(15 * time.Second)
		f.wantState(east, f.key, types.KeyStateEnabled)

		// An advance right after the change counts toward the limit.
		must(f.t, f.c.Start(ctx, west+"/1"))
		f.converge()
		setLag(instant.With(lagprofile.Link{}, true, lagprofile.Primary, slow))
		must(f.t, f.c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Paused = []string{west} }))
		must(f.t, second(f.user(east).UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: &f.key, PrimaryRegion: new(west)})))
		setLag(instant)
		advance(time.Minute)
		f.wantState(east, f.key, types.KeyStateEnabled)
	})
}
