package chaos

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/replication/relay"
)

// sampleInterval is the delay between samples of cross-Region replication lag.
const sampleInterval = 500 * time.Millisecond

// maxSamples caps the stored lag samples. At the cap, every second sample is discarded, and half as
// many are stored from then on.
const maxSamples = 4000

// A Sample records replication lag and leader availability at one point in time.
type Sample struct {
	At         int64       `json:"at"` // nanoseconds since recording began
	Lags       []relay.Lag `json:"lags"`
	Leaderless []string    `json:"silent,omitempty"` // Regions with no responsive Raft leader
}

// sampleLag periodically samples replication lag and leader availability until ctx is done.
func (r *run) sampleLag(ctx context.Context) {
	var samples []Sample
	keepEvery := 1
	for n := 0; ctx.Err() == nil; n++ {
		s := Sample{At: r.rec.Now()}
		s.Lags, s.Leaderless = r.c.Client().Lag(ctx)
		if ctx.Err() != nil {
			break
		}
		r.replication.Observe(s.At, s.Lags, s.Leaderless)
		if n%keepEvery == 0 {
			samples = append(samples, s)
		}
		if len(samples) == maxSamples {
			for i := range maxSamples / 2 {
				samples[i] = samples[2*i]
			}
			samples = samples[:maxSamples/2]
			keepEvery *= 2
		}
		wake.Sleep(ctx, sampleInterval)
	}
	r.report.Samples = samples
}

// longestLeaderless returns each Region's longest sampled period without a Raft leader.
func longestLeaderless(samples []Sample) map[string]time.Duration {
	longest, since := map[string]time.Duration{}, map[string]int64{}
	for _, s := range samples {
		now := map[string]bool{}
		for _, r := range s.Leaderless {
			now[r] = true
			if _, ok := since[r]; !ok {
				since[r] = s.At
			}
		}
		for r, from := range since {
			longest[r] = max(longest[r], time.Duration(s.At-from))
			if !now[r] {
				delete(since, r)
			}
		}
	}
	return longest
}
