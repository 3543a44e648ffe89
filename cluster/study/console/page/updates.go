package page

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	// fetchTimeout limits one query to the cluster.
	fetchTimeout = 20 * time.Second
	// longPollTimeout limits the wait for updates. It must be shorter than the gateway's connection
	// timeout.
	longPollTimeout = 20 * time.Second
	// pollInterval is how often a waiting client checks for updates.
	pollInterval = 100 * time.Millisecond
	// cooldownFactor limits the load on a large cluster: after a query that took d, the next one
	// waits at least cooldownFactor*d.
	cooldownFactor = 4
)

// Updates serves changes of the cluster's state to long-polling clients. It queries the cluster
// only while a client is waiting.
type Updates struct {
	ctx   context.Context // cancels background queries
	parts []*Part
}

// Next blocks until a part's version differs from the client's version in marks, and returns the
// changed parts. It returns an empty map on timeout, and nil if ctx is canceled or the handler has
// shut down. If marks has values for "part", it queries only the parts with those names.
func (u *Updates) Next(ctx context.Context, marks url.Values) map[string]Update {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for start := time.Now(); ; {
		changed := map[string]Update{}
		for _, p := range u.parts {
			if marks.Has("part") && !slices.Contains(marks["part"], p.Name) {
				continue
			}
			if now := p.latest(u.ctx, marks.Get(p.Name)); now.Mark != "" && now.Mark != marks.Get(p.Name) {
				changed[p.Name] = now
			}
		}
		if len(changed) > 0 || time.Since(start) > longPollTimeout {
			return changed
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		case <-u.ctx.Done():
			return nil
		}
	}
}

// Expire invalidates all cached parts, so that the next poll queries the cluster. Call it after
// changing the cluster.
func (u *Updates) Expire() {
	for _, p := range u.parts {
		p.mu.Lock()
		p.next = time.Time{}
		p.mu.Unlock()
	}
}

// Part is a separately refreshed section of the cluster's state, cached for all clients.
type Part struct {
	Name     string
	Interval time.Duration                      // minimum time between refreshes
	Fetch    func(context.Context) (any, error) // a *Feed is sent incrementally

	mu         sync.Mutex
	refreshing bool
	next       time.Time
	current    Update
	feed       *Feed
}

// Update is the latest state of a [Part]. Mark is an opaque version, like an ETag.
type Update struct {
	Mark  string          `json:"mark"`
	Value json.RawMessage `json:"value,omitempty"`
	Error string          `json:"error,omitempty"` // set if the last refresh failed
}

// latest returns the cached state for a client at version mark, and starts a background refresh if
// one is due (stale-while-revalidate).
func (p *Part) latest(ctx context.Context, mark string) Update {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.refreshing && time.Now().After(p.next) {
		p.refreshing = true
		go p.refresh(ctx)
	}
	if p.feed != nil {
		return p.feed.since(mark)
	}
	return p.current
}

// refresh queries the cluster, caches the result and schedules the next refresh.
func (p *Part) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	start := time.Now()
	v, err := p.Fetch(ctx)
	var now Update
	feed, _ := v.(*Feed)
	if err == nil && feed == nil {
		now.Value, err = json.Marshal(v)
	}
	if err != nil {
		now = Update{Error: err.Error()}
	}
	sum := sha256.Sum256(append([]byte(now.Error), now.Value...))
	now.Mark = hex.EncodeToString(sum[:8])
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = now
	p.feed = feed
	p.refreshing = false
	p.next = time.Now().Add(max(p.Interval, cooldownFactor*time.Since(start)))
}
