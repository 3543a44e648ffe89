package client

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// runMerger runs steps against a streamMerger that follows Regions a and b in virtual time. It
// returns the events shown, each with its elapsed time.
func runMerger(t *testing.T, steps func(push func(adminapi.Event), wait func(time.Duration))) string {
	t.Helper()
	var shown []string
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		w := &streamMerger{
			merger: timeline.New("a", "b"), arrivals: make(chan arrival), follow: true,
			slots: map[string]chan struct{}{"a": make(chan struct{}, 2), "b": make(chan struct{}, 2)},
			show: func(e *timeline.Entry) error {
				shown = append(shown, fmt.Sprintf("%s%d %v", e.Region, e.Seq, time.Since(start)))
				return nil
			},
		}
		done := make(chan error)
		go func() { done <- w.run(t.Context(), 2) }()
		steps(func(e adminapi.Event) { w.push(t.Context(), e) }, func(d time.Duration) { time.Sleep(d); synctest.Wait() })
		w.end(t.Context(), "a", nil)
		w.end(t.Context(), "b", nil)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return strings.Join(shown, ", ")
}

func write(seq uint64) adminapi.Event {
	return adminapi.Event{
		Region: "a", Seq: seq, Time: "2026-01-01T00:00:05Z", Type: "RotationSet", Key: "k",
		Data: json.RawMessage(fmt.Sprintf(`{"record":{"version":"1.%d","writer":"a"}}`, seq)),
	}
}

func accept(seq, version uint64) adminapi.Event {
	return adminapi.Event{
		Region: "b", Seq: seq, Time: "2026-01-01T00:00:01Z", Type: "RecordAccepted", Key: "k",
		Data: json.RawMessage(fmt.Sprintf(`{"record":{"version":"1.%d","writer":"a"}}`, version)),
	}
}

// TestFollow checks that new events are shown promptly and in causal order, and that an idle Region
// does not block the others.
func TestFollow(t *testing.T) {
	for _, tc := range []struct {
		name  string
		steps func(push func(adminapi.Event), wait func(time.Duration))
		want  string
	}{
		{"an idle Region delays the others only briefly", func(push func(adminapi.Event), wait func(time.Duration)) {
			push(write(1))
			wait(time.Second)
		}, "a1 400ms"},
		{"an event waits for its cause", func(push func(adminapi.Event), wait func(time.Duration)) {
			push(accept(1, 1))
			wait(time.Second)
			push(write(1))
			wait(time.Second)
		}, "a1 1s, b1 1.4s"},
		{"the wait for a cause times out", func(push func(adminapi.Event), wait func(time.Duration)) {
			push(accept(1, 1))
			wait(3 * time.Second)
			push(accept(2, 2)) // each event gets its own timeout
			wait(3 * time.Second)
		}, "b1 2.2s, b2 5.2s"},
		{"a full buffer drains while another Region is idle", func(push func(adminapi.Event), wait func(time.Duration)) {
			for seq := range uint64(6) { // more events than the buffer holds
				push(write(seq + 1))
			}
			wait(2 * time.Second)
		}, "a1 400ms, a2 400ms, a3 400ms, a4 400ms, a5 400ms, a6 800ms"},
		{"buffered events are flushed when the streams end", func(push func(adminapi.Event), _ func(time.Duration)) {
			push(accept(1, 1))
			push(write(1))
		}, "a1 0s, b1 0s"},
	} {
		if got := runMerger(t, tc.steps); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}

// A cause may be waiting on a new leader, so its effect is held until the sender's source has been checked.
func TestEffectWaitsForSourceCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shown := make(chan *timeline.Entry, 1)
		w := newStreamMerger(true, func(e *timeline.Entry) error {
			shown <- e
			return nil
		})
		w.addRegion("a")
		w.addRegion("b")
		go w.run(t.Context(), 2)
		w.push(t.Context(), accept(1, 1))
		time.Sleep(time.Second)

		for want, region := range []string{"b", "a"} {
			w.send(t.Context(), arrival{region: region, checkedAt: time.Now()})
			time.Sleep(time.Minute)
			if len(shown) != want {
				t.Errorf("%d events were shown after the check of %s, want %d", len(shown), region, want)
			}
		}
	})
}
