package region

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
)

const (
	leaderProbeInterval = time.Second
	// toleratedSilence covers an outage of five seconds, and the probe or retransmission that follows it.
	toleratedSilence = 8 * time.Second
)

// errLeaderUnreachable is the cause of a request's end if the leader responds to none of its node's probes.
var errLeaderUnreachable = errors.New("the leader does not respond to this node")

// A leaderProbe tells a busy leader from one that this node cannot reach. Raft does not, because it needs only the
// connections that the leader opens. All of a node's waiting requests share the probes.
type leaderProbe struct {
	responses atomic.Uint64 // counts the probes that have succeeded
	sentIn    atomic.Int64  // the interval since the node's start in which it last sent a probe
}

// whileLeaderResponds returns a context that ends with errLeaderUnreachable once the leader has been silent for
// longer than a brief outage and a slow link can explain.
func (r *Region) whileLeaderResponds(ctx context.Context) (context.Context, func()) {
	if r.MaxRoundTrip == 0 {
		return ctx, func() {}
	}
	limit := min(toleratedSilence+r.MaxRoundTrip, maxRequestTime-leaderProbeInterval)
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(leaderProbeInterval, func() { cancel(r.awaitSilence(ctx, limit)) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// awaitSilence probes the leader until it has been silent for limit, or ctx is done. It counts intervals instead of
// reading the clock, so that a pause of this node does not look like silence.
func (r *Region) awaitSilence(ctx context.Context, limit time.Duration) error {
	silence := leaderProbeInterval // the request has waited that long
	for silence < limit {
		leader := r.Log.Leadership()
		responses := r.leaderProbe.responses.Load()
		following := !leader.Leader && leader.Addr != ""
		if following {
			r.probeLeader(leader.Addr)
		}

		wake.Sleep(ctx, leaderProbeInterval)
		if err := ctx.Err(); err != nil {
			return err
		}

		silence += leaderProbeInterval
		if !following || r.Log.Leadership() != leader || r.leaderProbe.responses.Load() != responses {
			silence = 0
		}
	}
	return errLeaderUnreachable
}

// probeLeader reads the leader's clock in the background, unless another request has done so in this interval. That
// waits for no queue or disk, and uses a connection that the votes on the time keep open. Probes overlap, so that a
// slow response still counts, and a lost one holds up nothing.
func (r *Region) probeLeader(addr string) {
	interval := int64(time.Since(r.started) / leaderProbeInterval)
	previous := r.leaderProbe.sentIn.Swap(interval)
	if previous == interval {
		return
	}
	go func() {
		// The probe outlives its request: others rely on it, and canceling it would close the connection.
		ctx, cancel := context.WithTimeout(r.lifetime, maxRequestTime)
		defer cancel()
		if _, err := r.Peers.Clock(ctx, addr); err == nil {
			r.leaderProbe.responses.Add(1)
		}
	}()
}
