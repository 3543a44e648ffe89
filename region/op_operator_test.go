package region_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// pausableLog delays the return of one Append for each channel in pauses, until that channel is closed.
type pausableLog struct {
	eventlog.Log
	pauses chan chan struct{}
}

func (l pausableLog) Append(ctx context.Context, entry []byte) (eventlog.Position, error) {
	position, err := l.Log.Append(ctx, entry)
	select {
	case resume := <-l.pauses:
		<-resume
	default:
	}
	return position, err
}

// A fence that an overloaded leader throttles must fail, so that the operator repeats it.
func TestThrottledFenceFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lost = "eu-west-1"
		pauses := make(chan chan struct{}, 1)
		fx := newFixtureWith(t, fixtureConfig{
			place:   place,
			regions: []string{place.Region, lost},
			logger:  slog.New(slog.DiscardHandler),
			wrap:    func(log eventlog.Log) eventlog.Log { return pausableLog{log, pauses} },
		})
		fx.lead(0)
		var key kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{"MultiRegion":true}`, &key)
		fx.do(0, "ReplicateKey", input("KeyId", *key.KeyMetadata.KeyId, "ReplicaRegion", lost), nil)

		resume := make(chan struct{})
		pauses <- resume
		var clients sync.WaitGroup
		clients.Go(func() { _, _, _ = fx.call(0, "CreateKey", "", `{}`) })
		synctest.Wait()
		const queueLimit = 4096
		for range queueLimit {
			clients.Go(func() { _, _, _ = fx.call(0, "DisableKey", "", input("KeyId", "unknown")) })
		}
		synctest.Wait()
		if fencing, err := fx.nodes[0].FenceLost(t.Context(), lost, false); err == nil {
			t.Errorf("FenceLost fenced %d keys while the queue was full and succeeded, want an error", len(fencing.Keys))
		}

		close(resume)
		clients.Wait()
		fencing, err := fx.nodes[0].FenceLost(t.Context(), lost, false)
		if err != nil {
			t.Fatalf("the second FenceLost failed: %v", err)
		}
		if len(fencing.Keys) != 1 {
			t.Errorf("the second FenceLost fenced %d keys, want 1", len(fencing.Keys))
		}
	})
}
