package page

import (
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// Health is one sample of every Region's availability and latency.
type Health struct {
	At        int64      `json:"at"`    // Region time in Unix milliseconds
	Latencies []*float64 `json:"waits"` // Encrypt latency per Region in ms; null if unavailable
	Errors    []string   `json:"why"`   // error per Region; empty if available
	// Faults lists the active faults and the nodes that are not running.
	Faults []string `json:"broken,omitempty"`
}

// probeTimeout is the latency above which a health probe counts a Region as unavailable.
const probeTimeout = 1500 * time.Millisecond

// probeHealth probes all Regions concurrently and appends a Health sample to the feed that it returns.
func (h *Handler) probeHealth(ctx context.Context, c Cluster) (any, error) {
	s := h.lastStatus.Load()
	if s == nil {
		return h.health, nil // the first status query is still in flight
	}
	p := Health{At: c.RegionTime(), Latencies: make([]*float64, len(s.Regions)), Errors: make([]string, len(s.Regions))}
	for _, f := range s.Faults {
		p.Faults = append(p.Faults, f.String())
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var g sync.WaitGroup
	for i, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.State != view.Running {
				p.Faults = append(p.Faults, n.Name+" "+n.State)
			}
		}
		g.Go(func() {
			took, err := c.Serves(ctx, r.Region)
			if err != nil {
				p.Errors[i] = err.Error()
				return
			}
			p.Latencies[i] = new(float64(took.Microseconds()) / 1000)
		})
	}
	g.Wait()
	h.health.Add(p)
	return h.health, nil
}
