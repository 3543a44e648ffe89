package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// This file compares backups by their contents. The time of a backup does not show how much it holds, because a
// node that is behind can supply the newest one.

// errOtherHistory is the cached result of extends for a backup whose log has branched off.
var errOtherHistory = errors.New("the backup is of another history")

// Extends reports whether the backup in file is known to have the whole log of a node's state snapshot, and more.
func Extends(ctx context.Context, file, snapshot string) bool {
	state, err := Inspect(ctx, snapshot)
	if err != nil {
		return false
	}
	longer, _ := extends(ctx, file, state)
	return longer
}

// HasAllMaterial reports whether the backup in file is known to store all the key material of a state snapshot,
// and to bring back no deletion or expiry that the state has cancelled.
func HasAllMaterial(ctx context.Context, file, snapshot string) bool {
	saved, savedErr := loadInventory(ctx, file)
	state, stateErr := loadInventory(ctx, snapshot)
	if savedErr != nil || stateErr != nil {
		return false
	}
	for id, m := range state.materials {
		cancelled := saved.materials[id].expiring && !m.expiring
		if !saved.has(m) || saved.materials[id].checksum != m.checksum || cancelled {
			return false
		}
	}
	return true
}

// extends reports whether the backup in file has the whole log of backup info, and more. A file that is damaged or
// gone does not. It reads more than the header only if that leaves the question open.
func extends(ctx context.Context, file string, info Info) (bool, error) {
	header, err := readHeader(ctx, file)
	if err == nil {
		if !mayExtend(header, info) {
			return false, nil
		}
		permanent := func(err error) bool { return errors.Is(err, errOtherHistory) || unusable(err) }
		_, err = fileChecks.do(ctx, file, "extends "+info.Chain+info.File, permanent, func() (Info, error) {
			return Info{}, requireHistory(ctx, file, info)
		})
	}
	if errors.Is(err, errOtherHistory) || unusable(err) {
		return false, nil
	}
	return err == nil, err
}

// mayExtend reports whether a backup with the given header is further along than b. Region time never goes back
// within one log.
func mayExtend(header, b Info) bool {
	return mayShareLog(header, b) && header.Seq > b.Seq && header.lastAt >= b.lastAt
}

// mayShareLog reports whether two backups are of one Region and cluster, and no reset is known to lie between them.
// With a fixed clock and fixed IDs, a reset can repeat a log, but it changes the signing key.
func mayShareLog(a, b Info) bool {
	replacedRing := a.hasOrigin() && b.hasOrigin() && a.origin.SigningKey != b.origin.SigningKey
	return a.ClusterID == b.ClusterID && a.Region == b.Region && !replacedRing
}

func (info Info) hasOrigin() bool { return info.origin != statedb.Origin{} }

// requireHistory returns errOtherHistory unless the log in file passes through the last record of info, with the same
// key material. The hash chain does not cover that, and with a fixed clock and fixed IDs, a reset can repeat a log.
func requireHistory(ctx context.Context, file string, info Info) error {
	longer, err := loadInventory(ctx, file)
	if err != nil {
		return err
	}
	if !longer.hasLastRecordOf(info) {
		return errOtherHistory
	}
	shorter, err := loadInventory(ctx, info.File)
	if err != nil {
		return fmt.Errorf("read %s: %s", info.File, err.Error()) // not wrapped, or file would count as unusable
	}
	for id, m := range shorter.materials {
		other, held := longer.materials[id]
		if held && other.leaf == m.leaf && other.checksum != m.checksum {
			return errOtherHistory
		}
	}
	return nil
}

// hasLastRecordOf reports whether the last record of info, which must not be longer, is in this state's log.
//
// The hash chain proves that, unless the record was archived. The archive may be lost together with the nodes, so
// the logs then count as one unless info follows a later recovery or a reset, or ends after the archived records do.
func (inv *inventory) hasLastRecordOf(info Info) bool {
	switch {
	case info.Seq == 0:
		return true
	case info.Seq > inv.archived.Seq:
		return inv.retains(info.head())
	}
	return info.Life <= inv.info.Life && info.firstAt == inv.info.firstAt && info.lastAt <= inv.info.retainedAt
}
