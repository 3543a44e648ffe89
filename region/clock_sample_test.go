package region

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Regions on one machine must show the same time, or an effect in one is dated before its cause in another.
func TestClockSampleAllowsForRoundTrip(t *testing.T) {
	const oneWay = 40300 * time.Microsecond
	for _, tt := range []struct {
		name   string
		jump   time.Duration // of the local wall clock, while the responses are in flight
		maxLag int64         // in milliseconds
	}{
		{name: "clocks agree"},
		{name: "local clock is fast", jump: time.Hour, maxLag: 41},
		{name: "local clock is slow", jump: -time.Hour, maxLag: 41},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var skew time.Duration
				c := NewClock(func() time.Time { return time.Now().Add(skew) }, func() int64 { return 0 })
				readPeers := func(context.Context) []int64 {
					time.Sleep(oneWay)
					reading := time.Now().UnixMilli()
					skew = tt.jump
					time.Sleep(oneWay)
					return []int64{reading, reading}
				}
				c.sample(t.Context(), readPeers, 2)
				for range 10 {
					time.Sleep(100 * time.Microsecond)
					if lag := time.Now().UnixMilli() - c.Now(0); lag < 0 || lag > tt.maxLag {
						t.Fatalf("Region time is %dms behind, want 0 to %dms", lag, tt.maxLag)
					}
				}
			})
		})
	}
}
