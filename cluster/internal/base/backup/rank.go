package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/meridian-kms/meridian/region/keystore"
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
	for id, checksum := range state.checksums {
		cancelled := saved.doomed[id] && !state.doomed[id]
		if !saved.holds(id) || saved.checksums[id] != checksum || cancelled {
			return false
		}
	}
	return true
}

// outranks is like extends, but also consults the saved key rings. With a fixed clock and fixed IDs, a reset can repeat
// a log, and if two backups have no key material in common, only their key rings show that.
func (r *Rings) outranks(file string, b Info) (bool, error) {
	longer, err := extends(r.ctx, file, b)
	if !longer {
		return false, err
	}
	header, err := readHeader(r.ctx, file)
	if err != nil {
		return false, err
	}
	return !r.resetSeparates(b, header.Seq), nil
}

// resetSeparates reports whether a reset is known to lie between b and any backup that has log record seq.
//
// Each backup has a key ring that was saved at or after its position, and a reset changes the signing key. So that is
// the case if the rings that were saved with b share no signing key with those that reach seq.
func (r *Rings) resetSeparates(b Info, seq uint64) bool {
	var ofShorter, ofLonger []string // signing keys
	for _, s := range r.load(b.Region) {
		if s.Region != b.Region || s.ClusterID != b.ClusterID {
			continue
		}
		signingKey := string(s.ring.Public().Signing)
		fixedClock := s.cluster != nil && s.cluster.Fixed.Clock != nil // otherwise no log repeats
		if fixedClock && s.position == b.head() {
			ofShorter = append(ofShorter, signingKey)
		} else if s.Seq >= seq {
			ofLonger = append(ofLonger, signingKey)
		}
	}
	isShared := func(key string) bool { return slices.Contains(ofLonger, key) }
	return len(ofShorter) > 0 && len(ofLonger) > 0 && !slices.ContainsFunc(ofShorter, isShared)
}

// extends reports whether the backup in file has the whole log of backup b, and more. A file that is damaged or
// gone does not. It reads more than the header only if that leaves the question open.
func extends(ctx context.Context, file string, b Info) (bool, error) {
	header, err := readHeader(ctx, file)
	if err == nil {
		if !mayExtend(header, b) {
			return false, nil
		}
		permanent := func(err error) bool { return errors.Is(err, errOtherHistory) || unusable(err) }
		_, err = checks.do(ctx, file, "extends "+b.Chain+b.File, permanent, func() (Info, error) {
			return Info{}, requireHistory(ctx, file, b)
		})
	}
	if errors.Is(err, errOtherHistory) || unusable(err) {
		return false, nil
	}
	return err == nil, err
}

// mayExtend reports whether a backup with the given header is further along than b. Region time never goes back
// within one log.
func mayExtend(header keystore.Meta, b Info) bool {
	sameRegion := header.ClusterID == b.ClusterID && header.Region == b.Region
	return sameRegion && header.Seq > b.Seq && header.At >= b.lastAt
}

// requireHistory returns errOtherHistory unless the log in file passes through the last record of b, with the same
// key material. The hash chain does not cover that, and with a fixed clock and fixed IDs, a reset can repeat a log.
func requireHistory(ctx context.Context, file string, b Info) error {
	longer, err := loadInventory(ctx, file)
	if err != nil {
		return err
	}
	if !longer.passesThrough(b) {
		return errOtherHistory
	}
	shorter, err := loadInventory(ctx, b.File)
	if err != nil {
		return fmt.Errorf("read %s: %s", b.File, err.Error()) // not wrapped, or file would count as unusable
	}
	for id, leaf := range shorter.leaves {
		sameRow := longer.holds(id) && longer.leaves[id] == leaf
		if sameRow && longer.checksums[id] != shorter.checksums[id] {
			return errOtherHistory
		}
	}
	return nil
}

// loadInventory reads the inventory of a backup. Its errors are those of [Inspect].
func loadInventory(ctx context.Context, file string) (state *inventory, err error) {
	err = withFile(ctx, file, func(in io.Reader) error {
		state, err = readInventory(in)
		return readError(file, err)
	})
	return state, err
}

// passesThrough reports whether the last record of b, which must be shorter, is in this state's log.
//
// The hash chain proves that, unless the record was archived. The archive may be lost together with the nodes, so
// the logs then count as one unless b follows a later recovery, or a reset. That errs towards the longer log.
func (v *inventory) passesThrough(b Info) bool {
	switch {
	case b.Seq == 0:
		return true
	case b.Seq > v.archived.Seq:
		return v.retains(b.head())
	}
	return b.Life <= v.info.Life && b.firstAt == v.info.firstAt
}

// compareHistories orders two backups of one Region and cluster by the recoveries and resets that precede them.
// A recovery increases the life, and a reset starts a log with a new first record.
func compareHistories(a, b Info) int {
	return cmp.Or(cmp.Compare(a.Life, b.Life), cmp.Compare(a.firstAt, b.firstAt))
}
