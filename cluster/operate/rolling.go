package operate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// RollingRestart restarts the nodes of each Region one at a time, followers first and the leader
// last, so that the Region stays available. It waits for all nodes to be ready between restarts,
// and aborts if a node does not come back.
func (c *Cluster) RollingRestart(ctx context.Context, regions ...string) error {
	if err := c.admitStart(ctx); err != nil {
		return err
	}
	c.NoteUpgrade(ctx)
	if err := c.claimBackups(); err != nil { // in an upgrade, this is the first use of the directory
		return err
	}
	for i, name := range regions {
		r, err := c.Client().Region(name)
		if err != nil {
			return err
		}
		if voters := len(r.Voters()); voters < 3 {
			return fmt.Errorf("%w: %s has %d voting node(s), too few to stay available during a restart; "+
				"use restart without --rolling", ErrUsage, r.Name, voters)
		}
		if i == 0 {
			if err := c.upgradeSupervisor(ctx); err != nil {
				return err
			}
		}
		if err := c.rollRegion(ctx, *r); err != nil {
			return err
		}
	}
	return nil
}

// rollRegion restarts a Region's nodes one at a time, and waits until all are ready before and after
// each restart. The leader goes last, to avoid repeated elections.
func (c *Cluster) rollRegion(ctx context.Context, r layout.Region) error {
	unlock, err := c.membership().LockRegion(ctx, r.Name)
	if err != nil {
		return err
	}
	defer unlock()
	remaining := r.Names()
	for len(remaining) > 0 {
		leader, err := c.awaitAllReady(ctx, r)
		if err != nil {
			return err
		}
		next := remaining[0]
		if next == leader && len(remaining) > 1 {
			next = remaining[1]
		}
		start := time.Now()
		if err := c.Restart(ctx, next); err != nil {
			return err
		}
		c.Note("node %s restarted in %s", next, time.Since(start).Round(10*time.Millisecond))
		remaining = slices.DeleteFunc(remaining, func(name string) bool { return name == next })
	}
	_, err = c.awaitAllReady(ctx, r)
	return err
}

// awaitAllReady waits until all nodes of a Region are ready and agree on the leader, and returns
// that leader.
func (c *Cluster) awaitAllReady(ctx context.Context, r layout.Region) (leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		statuses := c.Client().Statuses(ctx, &r)
		leader, _ = client.LeaderOf(statuses)
		missing := unready(r, statuses, leader)
		if leader != "" && len(missing) == 0 {
			return leader, nil
		}
		if wake.Sleep(ctx, 100*time.Millisecond) != nil {
			return "", fmt.Errorf("%w: not all nodes of %s are ready (waiting for %v)%s: "+
				"the rolling restart was aborted", ErrUnknown, r.Name, missing, c.faultHint(r.Name))
		}
	}
}

func unready(r layout.Region, statuses map[string]adminapi.Status, leader string) (names []string) {
	for _, n := range r.Nodes {
		if s := statuses[n.Name]; !s.Ready || s.Leader != leader {
			names = append(names, n.Name)
		}
	}
	return names
}
