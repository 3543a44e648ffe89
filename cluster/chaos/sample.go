package chaos

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/replication/relay"
)

// sampleInterval is the initial delay between samples of cross-Region replication lag.
const sampleInterval = 500 * time.Millisecond

// maxSamples caps the stored lag samples. At the cap, every second sample is discarded and the
// sampling interval doubles.
const maxSamples = 4000

// A Sample records replication lag and leader availability at one point in time.
type Sample struct {
	At     int64       `json:"at"` // nanoseconds since recording began
	Lags   []relay.Lag `json:"lags"`
	Silent []string    `json:"silent,omitempty"` // Regions with no responsive Raft leader
}

// sampleLag periodically samples replication lag and leader availability until ctx is done.
func sampleLag(ctx context.Context, c *cluster.Cluster, rec *history.Recorder) (samples []Sample) {
	every := sampleInterval
	for ctx.Err() == nil {
		s := Sample{At: rec.Now()}
		s.Lags, s.Silent = c.Client().Lag(ctx)
		if ctx.Err() != nil {
			break
		}
		samples = append(samples, s)
		if len(samples) == maxSamples {
			for i := range maxSamples / 2 {
				samples[i] = samples[2*i]
			}
			samples = samples[:maxSamples/2]
			every *= 2
		}
		sleep(ctx, every)
	}
	return samples
}

// longestLeaderless returns each Region's longest sampled period without a Raft leader.
func longestLeaderless(samples []Sample) map[string]time.Duration {
	longest, since := map[string]time.Duration{}, map[string]int64{}
	for _, s := range samples {
		now := map[string]bool{}
		for _, r := range s.Silent {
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
