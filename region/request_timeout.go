package region

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/wake"
)

// maxRequestTime limits a request that a working leader has yet to finish. It is below 30 seconds, the
// socket timeout of the SDK for Java 2.
const maxRequestTime = leaderTimeout + slowKeyGenTimeout

// errOverloaded is the cause of a request's timeout after maxRequestTime.
var errOverloaded = errors.New("the leader did not finish the request in time")

// A leaderWait limits how long a request waits for the Region's leader.
//
// The request gets leaderTimeout to find a leader. After that, it may wait up to maxRequestTime, as long as
// the node that is working on it remains the leader. Raft deposes a leader that is dead, and a leaderProbe
// detects one that this node cannot reach. A slow response otherwise means that the Region is busy, and giving up
// would only make the client queue the request again.
type leaderWait struct {
	log     eventlog.Log
	attempt atomic.Pointer[attempt] // nil between attempts
}

// attempt identifies the leader that is working on a request.
type attempt struct {
	leader eventlog.Leadership
	term   uint64 // tells a leader from the same node after a restart
}

// start returns a context that ends after the first interval at whose end no leader is working on the request,
// or after limit.
func (w *leaderWait) start(ctx context.Context, interval, limit time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errOverloaded)
	timer := time.AfterFunc(interval, func() {
		defer cancel()
		for w.inProgress() && ctx.Err() == nil {
			wake.Sleep(ctx, interval)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// beginAttempt returns the current leader, and notes that it is working on the request until endAttempt.
func (w *leaderWait) beginAttempt() eventlog.Leadership {
	a := w.current()
	w.attempt.Store(&a)
	return a.leader
}

func (w *leaderWait) endAttempt() { w.attempt.Store(nil) }

func (w *leaderWait) current() attempt { return attempt{w.log.Leadership(), w.log.Term()} }

// inProgress reports whether the current leader is working on the request.
func (w *leaderWait) inProgress() bool {
	a := w.attempt.Load()
	return a != nil && *a == w.current()
}
