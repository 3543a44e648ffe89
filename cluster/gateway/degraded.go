package gateway

import (
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// A node is degraded while it is a follower without a read lease. Its link to the leader is then slow or broken, and
// every write and linearizable read that it receives must cross that link.

// avoidsDegraded reports whether a request should go to a degraded node only if no other is ready. A client that
// has asked for stale reads must still reach the nodes that lag.
func (g *Gateway) avoidsDegraded(e *exchange) bool {
	if g.pinsNode() {
		return false
	}
	if !e.readOnly() {
		return true
	}
	if level := e.r.Header.Get(awsjson.ConsistencyHeader); level != "" {
		return isLinearizable(level)
	}
	return !g.allowsStale.Load()
}

func isLinearizable(level string) bool {
	c, err := region.ParseConsistency(level)
	return err == nil && (c.Level == region.Default || c.Level == region.Strong)
}

// pickPreferred is like pick, but returns a degraded node only if there is no other.
func (p *pool) pickPreferred(tried []*backend, sticky time.Duration) *backend {
	avoided := slices.Clip(tried)
	for _, b := range p.nodes() {
		if b.degraded.Load() {
			avoided = append(avoided, b)
		}
	}
	if b := p.pick(avoided, sticky); b != nil {
		return b
	}
	return p.pick(tried, sticky)
}
