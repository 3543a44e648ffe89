package cluster

import (
	"context"
	"fmt"
	"reflect"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/base/backup"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/control"
)

// This file keeps a recovery from damaging keys in the Regions that survived.
//
// The replication protocol assumes that a Region has seen every key record that was written in its name. A clone of
// the data directory writes records under the same names, and its backups contain them.

// checkNotDiverged fails if the state in snapshot, which is from the backup in file, has a key record that the Region
// named as its writer never wrote. With Force, it only warns.
func (r *recoverer) checkNotDiverged(ctx context.Context, file, snapshot string) error {
	records, err := backup.KeyRecords(snapshot)
	if err != nil || len(records) == 0 {
		return err
	}
	lives := r.livesOfReadyPeers(ctx)
	held, _ := r.Client().Holdings(ctx) // a Region that does not respond gives no evidence
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var diverged []keyengine.Ref
	for _, current := range held.States {
		ref := keyengine.Ref{Account: current.Shared.Account, KeyID: current.KeyID}
		saved := records[ref]
		life, ready := lives[current.Region]
		if ready && saved != nil && saved.Writer == current.Region && neverWrote(current.Shared, life, saved) {
			diverged = append(diverged, ref)
		}
	}
	if len(diverged) == 0 {
		return nil
	}
	problem := fmt.Sprintf("%s is from a copy of this cluster that has diverged. These keys would permanently "+
		"reject changes, or differ between Regions:%s", file, backup.ListKeys(r.region.Name, diverged))
	if r.from.Force {
		r.Note("warning: %s", problem)
		return nil
	}
	return fmt.Errorf("%s\nuse a backup from before the copy or one that this cluster made, "+
		"or add --force to recover anyway", problem)
}

// livesOfReadyPeers returns the life (recovery epoch) of each other Region whose leader is ready. Any other node may
// not have applied all the key records that its Region wrote.
func (r *recoverer) livesOfReadyPeers(ctx context.Context) map[string]uint64 {
	lives := map[string]uint64{}
	for _, peer := range r.snapshot().Regions {
		if peer.Name == r.region.Name {
			continue
		}
		statuses := r.Client().Statuses(ctx, &peer)
		leader, _ := client.LeaderOf(statuses)
		if statuses[leader].Ready {
			lives[peer.Name] = peer.Life
		}
	}
	return lives
}

// neverWrote reports whether a Region in the given life, whose key record is current, cannot have written saved.
// A Region that once lost part of its log may have written a newer record, and adopts it (rule R13).
func neverWrote(current *control.SharedState, life uint64, saved *control.SharedState) bool {
	if current.Version == saved.Version {
		return !reflect.DeepEqual(current, saved)
	}
	return life <= 1 && timeline.Older(current.Version, saved.Version)
}
