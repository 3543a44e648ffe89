package operate

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// faultHistory returns the cluster's history of faults and operator actions.
func (c *Cluster) faultHistory() *faultlog.Log { return faultlog.Open(c.Dir, c.Note) }

// pushRecorded calls push to send changed fault files to the running nodes, and records the change.
func (c *Cluster) pushRecorded(ctx context.Context, push func(context.Context, []string) error) error {
	c.faultHistory().BeginStored()
	defer c.faultHistory().SyncStored()
	running := c.running()
	for _, name := range c.snapshot().LocalNodes() {
		if !slices.Contains(running, name) && c.node(name).Alive() {
			c.markMissedFaults(name)
		}
	}
	return push(ctx, running)
}

// recordDown records that the named nodes are about to be stopped or paused, and likewise each Region
// in which no other node is still running.
func (c *Cluster) recordDown(kind fault.Kind, state string, names []string) {
	up := func(name string) bool {
		if kind == faultlog.Paused {
			return c.isRemote(name) || c.node(name).Running()
		}
		return c.isRemote(name) || c.node(name).Alive()
	}
	spared := func(name string) bool { return up(name) && !slices.Contains(names, name) }
	var faults []faultlog.Fault
	for _, r := range c.snapshot().Regions {
		before := len(faults)
		for _, name := range r.Names() {
			if slices.Contains(names, name) && up(name) {
				faults = append(faults, faultlog.Node(kind, name, state))
			}
		}
		if len(faults) > before && !slices.ContainsFunc(r.Names(), spared) {
			faults = append(faults, faultlog.Node(kind, r.Name, state))
		}
	}
	c.faultHistory().Begin(faults...)
}

// recordEnd records that the named nodes, and hence their Regions, are no longer stopped or paused.
func (c *Cluster) recordEnd(kind fault.Kind, names ...string) {
	var ids []string
	for _, name := range names {
		ids = append(ids, faultlog.NodeID(kind, name), faultlog.NodeID(kind, layout.RegionOf(name)))
	}
	c.faultHistory().End(ids...)
}

// recordStarted records that those of the named nodes that are running are no longer stopped.
func (c *Cluster) recordStarted(names []string) {
	exited := func(name string) bool { return !c.isRemote(name) && !c.node(name).Alive() }
	c.recordEnd(faultlog.Stopped, slices.DeleteFunc(slices.Clone(names), exited)...)
}

// FaultHistory returns the faults and operator actions of the cluster, with their times.
func (c *Cluster) FaultHistory(ctx context.Context) (faultlog.History, error) {
	log := c.faultHistory()
	history, err := log.Read()
	if err != nil {
		return history, err
	}
	// A service manager or another machine can start a node without any command that records it.
	for _, e := range history.Entries {
		if e.Kind != faultlog.Stopped || !e.Active() {
			continue
		}
		if at, ok := c.startedAfter(ctx, e.A, e.Begin); ok {
			log.EndAt(at, e.ID)
		}
	}
	return log.Read()
}

// startedAfter returns the start time of a node, or of a Region's node, that started after t and is
// ready.
func (c *Cluster) startedAfter(ctx context.Context, place string, t time.Time) (time.Time, bool) {
	for _, name := range c.running() {
		if !layout.Covers(place, name) {
			continue
		}
		status, err := c.Client().NodeStatus(ctx, name)
		started := time.UnixMilli(status.StartedAt)
		if err == nil && status.Ready && started.After(t) {
			return started, true
		}
	}
	return time.Time{}, false
}
