package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"syscall"

	"github.com/meridian-kms/meridian/internal/scratch"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// A trial restore shares its disk with the live nodes. It starts only if there is room for trialCopies
// times the backup, and stops as soon as less than a reserve is free: minReserve for the nodes' logs,
// plus the size of the backup for their next snapshot.
const (
	trialCopies = 3
	minReserve  = 16 << 20
)

// freeSpace returns the bytes that are available in dir, or false if its file system reports no size.
// Tests replace it.
var freeSpace = func(dir string) (bytes int64, ok bool) {
	var stat syscall.Statfs_t
	if syscall.Statfs(dir, &stat) != nil || stat.Blocks == 0 {
		return 0, false
	}
	return int64(stat.Bavail) * int64(stat.Bsize), true
}

// runTrial runs a trial restore of backup info, whose result is thrown away. It calls restore with the path of a
// scratch file under dir, and with options that end the restore when space or time runs out. The trial shares
// its disk with the live nodes, so it must leave a reserve free for them.
func runTrial(
	ctx context.Context, dir string, info Info, restore func(context.Context, string, statedb.RewriteOptions) error,
) (err error) {
	reserve := minReserve + info.Bytes       // for the nodes' logs, and their next snapshot
	scratchBytes := trialCopies * info.Bytes // a restore takes several times the size of the backup
	needed := reserve + scratchBytes
	neededMiB := needed>>20 + 1 // rounded up
	requireFree := func(bytes int64) error {
		if free, ok := freeSpace(dir); ok && free < bytes {
			return fmt.Errorf("%w: it needs about %d MiB in %s", syscall.ENOSPC, neededMiB, dir)
		}
		return nil
	}
	// This also removes the leftovers of a killed trial, so it comes before the check.
	temp, remove, err := scratch.Dir(dir, ".trial-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove()) }()
	if err := requireFree(needed); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, SnapshotTimeout)
	defer cancel()
	return restore(ctx, filepath.Join(temp, "state"), statedb.RewriteOptions{
		Domain: rebirth.Domain(info.Region),
		Check:  func() error { return errors.Join(ctx.Err(), requireFree(reserve)) },
	})
}

// unverifiedError reports that a trial restore cannot start.
type unverifiedError struct{ error }

// inconclusive reports whether a trial restore failed for a reason other than the backup's contents or
// its key ring.
func inconclusive(err error) bool {
	interrupted := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	notStarted := errors.As(err, new(unverifiedError))
	return interrupted || notStarted || isStorageError(err) || layout.IsDiskFull(err) || errors.Is(err, format.ErrNewer)
}

// trial restores the stored file into a scratch directory. The event log must replay to the state,
// and ring must decrypt the key material.
func (m *Manager) trial(ctx context.Context, info Info, ring *keyring.Ring) error {
	if err := m.step("trial restore"); err != nil {
		return err
	}
	return runTrial(ctx, string(m.Dir), info, func(ctx context.Context, to string, o statedb.RewriteOptions) error {
		return withFile(ctx, info.File, func(in io.Reader) error {
			begun, err := rebirth.Prepare(in, to, ring, o, nil)
			if err == nil && len(begun.Lost) > 0 {
				m.Logf("%s: %d key materials were deleted during the backup", info.File, len(begun.Lost))
			}
			return err
		})
	})
}

// trial restores a backup with the key rings into a scratch directory under dir.
func (r *Rings) trial(dir string, info Info) (restored Restored, err error) {
	err = runTrial(r.ctx, dir, info, func(ctx context.Context, to string, o statedb.RewriteOptions) error {
		limited := *r
		limited.ctx = ctx
		restored, err = limited.Restore(info, to, o)
		return err
	})
	return restored, err
}
