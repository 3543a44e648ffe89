package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const (
	// slowMotionDelay is the delay between a Region's nodes in the Raft page's slow motion. It shows the stages of a
	// commit, and is too short to cost the leader.
	slowMotionDelay = 200 * time.Millisecond
	// slowMotionOwner keeps that delay apart from the user's delays on the same links. The page knows it too.
	slowMotionOwner = "slow-motion"
)

// switchSlowMotion starts slow motion for a POST, and ends it for a DELETE, in the Regions "region".
func (c *console) switchSlowMotion(r inspectRequest) (any, error) {
	c.inUse.RLock()
	defer c.inUse.RUnlock()
	if c.ctx.Err() != nil {
		return nil, lifecycle.ErrClosed
	}
	cl, err := operate.Open(string(c.dir), c.program, r.cluster.Note)
	if err != nil {
		return nil, err
	}

	if r.Method == http.MethodDelete {
		_, err := endSlowMotion(r.Context(), cl, r.query["region"])
		return nil, err
	}
	err = startSlowMotion(r.Context(), cl, r.query["region"])
	return map[string]int64{"delayMillis": slowMotionDelay.Milliseconds()}, err
}

func startSlowMotion(ctx context.Context, c *operate.Cluster, regions []string) (err error) {
	for _, region := range regions {
		delay := fault.Rule{Kind: fault.Delay, A: region, B: region, Latency: slowMotionDelay, Owner: slowMotionOwner}
		err = errors.Join(err, c.AddFaults(ctx, delay))
	}
	return err
}

// endSlowMotion ends slow motion in the given Regions, or in all if there are none. It returns those that had it.
func endSlowMotion(ctx context.Context, c *operate.Cluster, regions []string) (ended []string, _ error) {
	active, err := c.Client().Faults()
	for _, rule := range active {
		if rule.Owner == slowMotionOwner && (len(regions) == 0 || slices.Contains(regions, rule.A)) {
			err = errors.Join(err, c.RemoveFault(ctx, rule.ID()))
			ended = append(ended, rule.A)
		}
	}
	return ended, err
}
