package region_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// crashingLog lets a number of appends pass. The next one waits for crash, and then fails.
type crashingLog struct {
	eventlog.Log
	left  *atomic.Int64
	crash chan struct{}
}

func (l crashingLog) Append(ctx context.Context, entry []byte) (eventlog.Position, error) {
	if l.left.Add(-1) == -1 {
		<-l.crash
		return eventlog.Position{}, eventlog.ErrNotLeader
	}
	return l.Log.Append(ctx, entry)
}

// The start of a life takes several log records if it changes many keys. A new leader finishes it.
func TestLifeBeginsForEveryKey(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const fenced, keys = "eu-west-1", 2*keyengine.RecoveryPageSize + 1
		var appends atomic.Int64
		appends.Store(-1)
		crash := make(chan struct{})
		fx := newFixtureWith(t, fixtureConfig{
			place:   place,
			regions: []string{place.Region, fenced},
			logger:  slog.New(slog.DiscardHandler),
			wrap:    func(log eventlog.Log) eventlog.Log { return crashingLog{log, &appends, crash} },
			configure: func(_ int, c *region.Config) {
				store := c.Store.(statedb.Reads).Store
				c.LastRecord = func() *eventlog.Record {
					stored, _ := store.Event(store.Applied().Seq)
					record, _ := codec.DecodeRecord(stored.Record)
					return record
				}
			},
		})
		fx.lead(0)
		for range keys {
			var key kmsapi.CreateKeyResponse
			fx.do(0, "CreateKey", `{"MultiRegion":true}`, &key)
			fx.do(0, "ReplicateKey", input("KeyId", *key.KeyMetadata.KeyId, "ReplicaRegion", fenced), nil)
		}
		if _, err := fx.nodes[0].FenceLost(t.Context(), fenced, false); err != nil {
			t.Fatal(err)
		}
		waiting := func() (n int) {
			synctest.Wait()
			for _, key := range keyengine.NewView(fx.nodes[1].Store, place).Families() {
				n += len(key.Awaits)
			}
			return n
		}

		appends.Store(1)
		if err := fx.nodes[0].BeginLifeAfter(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		if got := waiting(); got == 0 || got == keys {
			t.Errorf("%d of %d keys wait for the fenced Region after one log record, want some", got, keys)
		}
		fx.group.Elect(1)
		close(crash)
		time.Sleep(time.Second)
		if got := waiting(); got != keys {
			t.Errorf("%d keys wait for the fenced Region, want all %d", got, keys)
		}
	})
}
