package region_test

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// Nobody tells this Region of an advance. It has only the cluster's offset.
func TestRegionObeysMissedAdvance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const month = 30 * 24 * hours
		var offset atomic.Int64
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			configure: func(_ int, c *region.Config) { c.ClusterOffset = offset.Load },
		})
		fx.lead(0)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		id := *created.KeyMetadata.KeyId
		key := fmt.Sprintf(`{"KeyId":%q}`, id)

		offset.Store(month)
		fx.do(1, "DescribeKey", key, nil)
		if ahead := fx.nodes[1].Now() - time.Now().UnixMilli(); ahead != month {
			t.Errorf("a follower reads %d ms ahead, want %d", ahead, month)
		}

		fx.do(0, "ScheduleKeyDeletion", fmt.Sprintf(`{"KeyId":%q,"PendingWindowInDays":7}`, id), nil)
		fx.advance(0, month+6*24*hours)
		fx.do(0, "DescribeKey", key, nil) // fails if the waiting period began at the old time

		offset.Store(2 * month)
		time.Sleep(2 * time.Second)
		var listed kmsapi.ListKeysResponse
		fx.do(0, "ListKeys", `{}`, &listed)
		if len(listed.Keys) > 0 {
			t.Error("an idle Region did not run the work that a missed advance made due")
		}
	})
}
