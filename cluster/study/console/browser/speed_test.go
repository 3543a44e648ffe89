//go:build browser

package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// frames summarizes animation frame durations in milliseconds.
type frames struct{ Count, Median, P99, Longest float64 }

// measure is a script that samples frame durations for ten seconds.
const measure = `new Promise((done) => {
  const times = [];
  const next = (t) => {
    times.push(t);
    if (t - times[0] < 10000) return requestAnimationFrame(next);
    const took = times.slice(1).map((t, i) => t - times[i]).sort((a, b) => a - b);
    done({ count: took.length, median: took[took.length >> 1], p99: took[Math.floor(took.length * 0.99)], longest: took.at(-1) });
  };
  requestAnimationFrame(next);
})`

// TestSpeed logs frame durations with MERIDIAN_TEST_SIZE keys, both idle and under up to 250
// events per second.
func TestSpeed(t *testing.T) {
	keys := sizetest.Budget(t, 0)
	if keys == 0 {
		t.Skip("benchmark; set MERIDIAN_TEST_SIZE to a key count to run it")
	}
	w, _ := startCluster(t, 1)
	ids := createKeys(t, w, keys)
	p := open(t, w.Address()+"/_meridian/#/overview", 1440, 900)
	p.until("it knows all keys", fmt.Sprintf(`state.keys.rows.length + (state.keys.omitted ?? 0) === %d`, keys))
	t.Logf("%d keys, nothing happens: %+v", keys, value[frames](p, measure))

	ctx, stop := context.WithCancel(t.Context())
	var g sync.WaitGroup
	sent := 0
	g.Go(func() {
		for tick := time.NewTicker(4 * time.Millisecond); ctx.Err() == nil; <-tick.C { // open-loop load: requests do not wait for each other
			sent++
			input := fmt.Appendf(nil, `{"KeyId":%q,"Description":"%d"}`, ids[sent%keys], sent)
			g.Go(func() { _, _ = w.Call(ctx, world.Call{Region: east, Operation: "UpdateKeyDescription", Input: input}) })
		}
	})
	began := time.Now()
	t.Logf("%d keys, while events arrive: %+v", keys, value[frames](p, measure))
	t.Logf("%.0f events a second", float64(sent)/time.Since(began).Seconds())
	p.screenshot("busy")
	stop()
	g.Wait()
}

func create(t *testing.T, be *live.Backend) string {
	a, err := be.Call(t.Context(), world.Call{Region: east, Operation: "CreateKey", Input: json.RawMessage(`{"MultiRegion":true}`)})
	var created struct{ KeyMetadata struct{ KeyId string } }
	if err != nil || json.Unmarshal(a.Output, &created) != nil {
		t.Errorf("CreateKey = %s, %v; want a key's metadata", a.Text, err)
	}
	return created.KeyMetadata.KeyId
}
