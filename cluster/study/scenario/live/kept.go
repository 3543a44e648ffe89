package live

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/userkeys"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// kept is what a scenario found in a cluster that the user keeps.
type kept struct {
	keys   *userkeys.Guard // nil if the scenario does not advance the clock
	found  operate.FaultSnapshot
	undone operate.FaultSnapshot // the user's faults that the scenario may have ended
}

var _ world.UserCluster = (*Backend)(nil)

// Begin implements world.UserCluster. It does nothing in a cluster that ends with the scenario.
func (be *Backend) Begin(ctx context.Context, advance time.Duration) (err error) {
	if be.temporary || be.kept != nil {
		return nil
	}
	be.kept = new(kept)
	if be.kept.found, err = be.c.SnapshotFaults(); err != nil || advance == 0 {
		return err
	}
	if be.kept.keys, err = userkeys.NewGuard(ctx, be.c.Client()); err != nil {
		return err
	}
	return be.checkAdvance(ctx, advance)
}

func (be *Backend) checkAdvance(ctx context.Context, d time.Duration) error {
	if be.kept == nil || be.kept.keys == nil {
		return nil
	}
	if err := be.kept.keys.Check(ctx, d); err != nil {
		return fmt.Errorf("%w: %w", world.ErrUsersKeys, err)
	}
	return nil
}

// recordKey notes the key in a response to CreateKey as a scenario's.
func (be *Backend) recordKey(output json.RawMessage) error {
	var created struct{ KeyMetadata struct{ KeyId string } }
	if be.kept == nil || json.Unmarshal(output, &created) != nil {
		return nil
	}
	return userkeys.Record(be.c.Dir, created.KeyMetadata.KeyId)
}

// heal removes the network faults that match, and notes those that Close must restore.
func (be *Backend) heal(ctx context.Context, match func(fault.Rule) bool) error {
	return be.c.RemoveFaults(ctx, func(active fault.Rule) bool {
		if !match(active) {
			return false
		}
		if be.kept == nil {
			return true
		}
		isSame := func(r fault.Rule) bool { return r.ID() == active.ID() }
		wasFound := slices.ContainsFunc(be.kept.found.Links, isSame) && active.Owner != linkfault.ScenarioOwner
		if wasFound || active.Owner == "" { // the user may have injected it during the scenario
			be.kept.undone.Links = append(be.kept.undone.Links, active)
		}
		return true
	})
}

// touch notes which of the nodes the user has stopped or paused, before the scenario acts on them.
func (be *Backend) touch(nodes []string) error {
	if be.kept == nil {
		return nil
	}
	now, err := be.c.SnapshotFaults()
	undone := &be.kept.undone
	for _, node := range nodes {
		if slices.Contains(be.stoppedNodes, node) {
			continue
		}
		if slices.Contains(now.Stopped, node) && !slices.Contains(undone.Stopped, node) {
			undone.Stopped = append(undone.Stopped, node)
		}
		if slices.Contains(now.Paused, node) && !slices.Contains(undone.Paused, node) {
			undone.Paused = append(undone.Paused, node)
		}
	}
	return err
}

// Injected reports whether the scenario has injected a fault of the given kind that has no owner of its own: a stopped
// or paused node or Region, paused replication or a lag profile. It may be called while the scenario runs.
func (be *Backend) Injected(kind fault.Kind, place string) bool {
	be.mu.Lock()
	defer be.mu.Unlock()
	switch kind {
	case faultlog.Stopped, faultlog.Paused:
		isAt := func(node string) bool { return layout.Covers(place, node) }
		return slices.ContainsFunc(be.stoppedNodes, isAt)
	case faultlog.SyncPaused:
		wasPaused, changed := be.wasPaused[place]
		return changed && !wasPaused
	}
	return kind == faultlog.Lag && be.lag != nil
}

// isPartitionedByUser reports whether a partition that the scenario has not injected lies between two Regions.
func (be *Backend) isPartitionedByUser(from, to string) bool {
	active, _ := be.c.Client().Faults() // without them, the link counts as pending
	return slices.ContainsFunc(active, func(r fault.Rule) bool {
		a, b := layout.RegionOf(r.A), layout.RegionOf(r.B)
		joins := (a == from && b == to) || (a == to && b == from)
		return joins && r.Kind == fault.Partition && r.Owner != linkfault.ScenarioOwner
	})
}

// restoreFound injects the user's faults that the scenario has ended.
func (be *Backend) restoreFound(ctx context.Context) error {
	if be.kept == nil {
		return nil
	}
	undone := be.kept.undone
	if be.isShuttingDown() {
		undone = operate.FaultSnapshot{Links: undone.Links}
	}
	return be.c.RestoreFaults(ctx, undone)
}
