package operate

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file keeps a recovery from damaging keys in the Regions that survived.
//
// The replication protocol assumes that a Region has seen every key record that was written in its name. A clone of
// the data directory writes records under the same names, and its backups contain them.

var errDiverged = errors.New("the backup is from a copy of this cluster that has diverged")

// checkNotDiverged fails if the state in snapshot, which is from the backup in file, has a key record that the Region
// named as its writer never wrote. With Force, it only warns.
func (r *recoverer) checkNotDiverged(ctx context.Context, file, snapshot string) error {
	records, err := backup.KeyRecords(snapshot)
	if err != nil {
		return err
	}
	writers := map[string]bool{}
	for _, saved := range records {
		writers[saved.Writer] = true
	}
	var diverged []keyengine.Ref
	for _, peer := range r.snapshot().Regions {
		if writers[peer.Name] && peer.Name != r.region.Name {
			diverged = append(diverged, r.divergedFrom(ctx, &peer, records)...)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if len(diverged) == 0 {
		return nil
	}
	problem := fmt.Errorf("%s: %w. These keys would reject changes, or differ between Regions:%s",
		file, errDiverged, backup.ListKeys(backup.KeyARNs(r.region.Name, diverged)))
	if r.from.Force {
		r.Note("warning: %v", problem)
		return nil
	}
	return fmt.Errorf("%w\nUse a backup from before the copy or one that this cluster made, "+
		"or add --force to recover anyway", problem)
}

// divergedFrom returns the keys whose record names peer as its writer, although peer never wrote it.
func (r *recoverer) divergedFrom(
	ctx context.Context, peer *layout.Region, records map[keyengine.Ref]*adminapi.SharedState,
) (diverged []keyengine.Ref) {
	r.eachKeyOf(ctx, peer, func(ref keyengine.Ref, line adminapi.KeyListing) {
		saved := records[ref]
		if saved != nil && saved.Writer == peer.Name && neverWrote(line.Key.Shared, peer.Life, saved) {
			diverged = append(diverged, ref)
		}
	})
	return diverged
}

// neverWrote reports whether a Region in the given life, whose key record is current, cannot have written saved.
// A Region that once lost part of its log may have written a newer record, and adopts it (rule R13).
func neverWrote(current *adminapi.SharedState, life uint64, saved *adminapi.SharedState) bool {
	if current.Version == saved.Version {
		return !reflect.DeepEqual(current, saved)
	}
	return life <= 1 && timeline.Older(current.Version, saved.Version)
}
