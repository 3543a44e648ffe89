package scenario_test

import (
	"context"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// A link that waits for its first use counts as up whatever happens, so only a connected one notices a partition.
func TestConnectRegionsNeedsNoKey(t *testing.T) {
	sizetest.Slow(t)
	const east, west = "us-east-1", "eu-west-1"
	w, err := live.InProcess(t.Context(), live.Options{Regions: []string{east, west}, ConnectRegions: true})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	if err := w.Fault(ctx, world.Fault{Kind: world.Partition, From: east, To: west}); err != nil {
		t.Fatal(err)
	}
	for {
		down, _ := w.PendingKeys(ctx, east) // 0 after an error
		if down > 0 {
			return
		}
		if err := w.RunInterval(ctx); err != nil {
			t.Fatalf("the link never went down: %v", err)
		}
	}
}
