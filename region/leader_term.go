package region

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/tuning"
	"github.com/meridian-kms/meridian/keyengine"
)

// watchLeadership starts the leader's goroutines when this node wins a term, and stops them when it
// loses leadership.
func (r *Region) watchLeadership(ctx context.Context) {
	var end func() // stops the current term's goroutines; nil on a follower
	defer func() {
		if end != nil {
			end()
		}
	}()
	var term uint64
	for l := range orDone(ctx, r.Log.Watch()) {
		if l.Leader && l.Term == term && end != nil {
			continue
		}
		if end != nil {
			end()
			end = nil
		}
		if l.Leader {
			term = l.Term
			end = r.lead(ctx, l.Term)
		}
		r.roleChanged.Broadcast()
	}
}

// lead starts the goroutines that run only on the Raft leader, for one term: the proposer, which
// commits commands, the lessor, which grants read leases, maintenance tasks and cross-Region
// replication. The returned function stops them and waits for them to exit.
func (r *Region) lead(ctx context.Context, term uint64) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	p := r.newProposer(term)
	var wg sync.WaitGroup
	if r.Leases != nil {
		l := r.newLessor(ctx, term)
		p.announce = l.announce // lease holders must learn of each write before it is appended
		r.lessor.Store(l)
		wg.Go(l.run)
		wg.Go(l.expireExitedNode) // spares writes the wait for a dead node's lease
	}
	r.proposer.Store(p)
	wg.Go(func() {
		// Sample a quorum's clocks before proposing anything. If this node's clock were wrong, keys
		// could be deleted early.
		r.awaitClockSample(ctx)
		wg.Go(func() { r.resampleClock(ctx) })
		p.run(ctx)
		for ctx.Err() == nil { // a commit failed or has an unknown outcome: only a new term can resolve it
			r.stepDown(ctx)
		}
	})
	r.startMaintenance(ctx, &wg)
	if r.relay != nil {
		wg.Go(func() { r.replicate(ctx, term) })
	}
	r.Logger.Info("leading", "term", term)
	return func() {
		r.proposer.CompareAndSwap(p, nil)
		r.lessor.Store(nil)
		cancel()
		wg.Wait()
		r.Logger.Info("no longer leading", "term", term)
	}
}

// startMaintenance starts the leader's background tasks in wg. They stop when ctx is done.
func (r *Region) startMaintenance(ctx context.Context, wg *sync.WaitGroup) {
	wg.Go(func() { r.runScheduler(ctx) })    // scheduled deletions and rotations
	wg.Go(func() { r.reconcileStores(ctx) }) // connects and disconnects of custom key stores
	// Ratchet the key that protects key material sent from other Regions.
	wg.Go(func() { every(ctx, sealingCheckInterval, func() { r.stepSealingKey(ctx) }) })
	if r.Opening != nil { // nodes can be asked whether they have finished crypto-shredding
		wg.Go(func() { r.whilePending(ctx, confirmInterval, func() bool { return r.confirmDestroyed(ctx) }) })
	}
	wg.Go(func() { r.raiseLevelToLatest(ctx) }) // enables newer formats after an upgrade
}

// sampleClock sets Region time from the voters' clocks, and reports whether a quorum responded.
func (r *Region) sampleClock(ctx context.Context) bool {
	quorum := r.neighbours.Load().Voters/2 + 1
	return r.clock.sample(ctx, r.otherClocks, quorum)
}

// awaitClockSample retries sampleClock until it succeeds or ctx is done.
func (r *Region) awaitClockSample(ctx context.Context) {
	for {
		sampled := r.sampleClock(ctx)
		if sampled || ctx.Err() != nil {
			return
		}
		sleep(ctx, leaderRetryDelay)
	}
}

// resampleClock calls sampleClock periodically until ctx is done.
func (r *Region) resampleClock(ctx context.Context) {
	every(ctx, tuning.Min(tuning.Lowered.ClockInterval, clockInterval), func() {
		if sampled := r.sampleClock(ctx); !sampled {
			r.Logger.Debug("clock not sampled: fewer than a quorum of nodes responded")
		}
	})
}

// raiseLevelToLatest retries raiseLevel until the Region is at this binary's feature level, or ctx is
// done.
func (r *Region) raiseLevelToLatest(ctx context.Context) {
	r.raiseLevel(ctx)
	for r.Level() < keyengine.FeatureLevel && ctx.Err() == nil {
		sleep(ctx, levelInterval)
		r.raiseLevel(ctx)
	}
}

func (w *writer) newProposer(term uint64) *proposer {
	p := &proposer{
		term:      term,
		place:     w.Place,
		state:     w.Store,
		cache:     w.cache,
		log:       w.Log,
		now:       w.clock.Now,
		last:      w.Store.Time(),
		logger:    w.Logger,
		hash:      w.Store.StateHash,
		applied:   w.Store.Applied,
		hashEvery: cmp.Or(w.HashEvery, hashEvery),
		queue:     make(chan *proposal, tuning.Min(tuning.Lowered.QueuedCommands, maxQueued)),
		stopped:   make(chan struct{}),
		throttled: &w.throttled,
		archived:  &w.archived,
		observe:   w.Observe,
		linkTrace: w.traceLinker(),
		ring:      w.Ring,
		binding:   w.binding,
	}
	w.beginLife(p)
	return p
}

// replicate runs cross-Region replication for one leadership term, until ctx is done.
func (r *Region) replicate(ctx context.Context, term uint64) {
	if err := r.awaitLife(ctx); err != nil { // peers reject messages from an earlier life (recovery epoch)
		return
	}
	for {
		err := r.relay.Start(term)
		if err == nil {
			break
		}
		r.Logger.Error("failed to start cross-Region replication; will retry", "term", term, "err", err)
		sleep(ctx, time.Second)
		if ctx.Err() != nil {
			return
		}
	}
	<-ctx.Done()
	r.relay.Stop()
}

func (r *Region) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := r.Log.Transfer(ctx); err != nil {
		r.Logger.Warn("failed to transfer leadership", "err", err)
		sleep(ctx, time.Second)
	}
}

// otherClocks returns the wall clocks, in Unix milliseconds, of the other voters that respond in
// time.
func (r *Region) otherClocks(ctx context.Context) []int64 {
	others := r.neighbours.Load().OtherVoters
	results := make(chan int64, len(others))
	var wg sync.WaitGroup
	for _, addr := range others {
		wg.Go(func() {
			if ms, err := r.Peers.Clock(ctx, addr); err == nil {
				results <- ms
			}
		})
	}
	wg.Wait()
	close(results)
	var readings []int64
	for ms := range results {
		readings = append(readings, ms)
	}
	return readings
}
