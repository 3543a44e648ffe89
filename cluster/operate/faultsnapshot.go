package operate

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

// A FaultSnapshot holds the network and node faults that a scenario or chaos run found in the user's cluster. The run
// may end them for its own purposes, and restores them afterwards.
type FaultSnapshot struct {
	Links           []fault.Rule
	Stopped, Paused []string // nodes of this machine
}

// SnapshotFaults returns the faults that are active now.
func (c *Cluster) SnapshotFaults() (s FaultSnapshot, err error) {
	for _, name := range c.snapshot().LocalNodes() {
		switch p, alive := c.node(name).Find(); {
		case !alive:
			s.Stopped = append(s.Stopped, name)
		case p.Paused:
			s.Paused = append(s.Paused, name)
		}
	}
	s.Links, err = c.Client().Faults()
	return s, err
}

// RestoreFaults injects the faults of s again, unless they have expired. Its paused nodes must be running or paused.
func (c *Cluster) RestoreFaults(ctx context.Context, s FaultSnapshot) (err error) {
	if links := (fault.Table{Rules: slices.Clone(s.Links)}).Live(time.Now()); len(links) > 0 {
		err = c.AddFaults(ctx, links...)
	}
	if len(s.Stopped) > 0 {
		err = errors.Join(err, c.Stop(ctx, s.Stopped...))
	}
	if len(s.Paused) > 0 {
		err = errors.Join(err, c.Pause(ctx, s.Paused...))
	}
	return err
}
