package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/internal/fsync"
)

// snapshotBytes is the amount of log data that triggers a snapshot. When the bbolt file is rebuilt,
// at least this much of the log is kept for lagging followers.
const snapshotBytes = 8 << 20

// checkBolt makes sure that the bbolt file at path, if it exists, can be opened for writing.
//
// Some corruption, in a page's overflow count or a branch page's first key, makes bbolt crash the
// process from its own goroutine when opened for writing. That crash leaves the openingSentinel file
// behind. If that file exists, checkBolt rebuilds the database, keeping at least the entries after
// snapshotIndex.
func checkBolt(path string, snapshotIndex uint64) error {
	exists, err := verifyBolt(path)
	if err != nil || !exists {
		return err
	}
	if _, err := os.Stat(openingSentinel(path)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return rebuild(path, snapshotIndex)
}

// createBolt creates an empty database at path, unless there is one. bbolt would write its first pages in place, and a
// full disk or a power loss would leave a file that looks damaged.
func createBolt(path string) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() > 0 {
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	fresh := path + ".new"
	if err := os.RemoveAll(fresh); err != nil { // left over from an interrupted start
		return err
	}
	db, err := bbolt.Open(fresh, 0o600, nil) // writes and syncs the first pages
	if err != nil {
		return explainOpenError(fresh, err)
	}
	if err := db.Close(); err != nil {
		return err
	}
	return os.Rename(fresh, path)
}

// IsClosed reports whether the log in dir exists, and no process has it open for writing. A process holds its lock from
// [Open] until [Log.Close] or its exit, even while it is paused.
func IsClosed(dir string) bool {
	file, err := os.Open(filepath.Join(dir, "raft.db"))
	if err != nil {
		return false
	}
	defer file.Close()
	return syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil
}

// verifyBolt verifies the structure of the bbolt file at path, because bbolt misses most corruption.
// Entry contents are checksummed on read instead. It reports whether the database exists, which it
// does once it has its buckets.
func verifyBolt(path string) (exists bool, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		return false, nil
	}
	previous := debug.SetPanicOnFault(true) // a truncated file causes a memory fault in the mmap
	defer debug.SetPanicOnFault(previous)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("inconsistent bbolt pages: %.200s", fmt.Sprint(p))
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return false, explainOpenError(path, err)
	}
	defer db.Close() // read-only, so the error is irrelevant
	if err := checkMetaPages(path, db.Info().PageSize); err != nil {
		return false, err
	}
	err = db.View(func(tx *bbolt.Tx) error {
		firstBucket, _ := tx.Cursor().First()
		exists = firstBucket != nil
		return checkKeys(tx)
	})
	return exists, err
}

// explainOpenError adds the cause to those of bbolt's errors that would otherwise be taken for damage to the file at
// path.
func explainOpenError(path string, err error) error {
	if errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("timeout while another process holds its lock: %w", syscall.EWOULDBLOCK)
	}
	mayBeMmap := errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENODEV)
	if mayBeMmap && cannotMap(path) {
		return fmt.Errorf("%w: %w", fileerr.ErrNoMmap, err)
	}
	return err
}

// cannotMap reports whether mapping the first page of a file fails. Unlike bbolt's arguments, these do not depend on
// the file's contents.
func cannotMap(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	page, err := syscall.Mmap(int(file.Fd()), 0, os.Getpagesize(), syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return true
	}
	_ = syscall.Munmap(page) // fails only for an invalid mapping
	return false
}

// openingSentinel returns the path of a file that exists only while bbolt opens the database.
// Finding it at startup means that the previous open crashed.
func openingSentinel(path string) string { return path + ".opening" }

// checkKeys verifies that the keys in every bucket ascend, which also catches page cycles, and that
// log indexes are contiguous. It also seeks each key from the root, as writes do.
func checkKeys(tx *bbolt.Tx) error {
	return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		var last []byte
		c, seeker := b.Cursor(), b.Cursor()
		for k, _ := c.First(); k != nil; k, _ = c.Next() {
			found, _ := seeker.Seek(k)
			ascends := last == nil || bytes.Compare(k, last) > 0
			if !bytes.Equal(found, k) || !ascends {
				return fmt.Errorf("keys in bucket %.20q are out of order", name)
			}
			if string(name) == "logs" && !isNextIndex(last, k) {
				return fmt.Errorf("log indexes are not contiguous after key %x", last)
			}
			last = append(last[:0], k...)
		}
		return nil
	})
}

// isNextIndex reports whether key is a log index that directly follows last, which is nil for the
// first key.
func isNextIndex(last, key []byte) bool {
	if len(key) != 8 {
		return false
	}
	return last == nil || binary.BigEndian.Uint64(key) == binary.BigEndian.Uint64(last)+1
}

// rebuild replaces the bbolt file with a fresh one that holds the tail of the log: every entry
// after the latest snapshot, and at least snapshotBytes of data. The old file is opened read-only,
// which avoids the code that crashes on corrupt pages.
func rebuild(path string, snapshot uint64) (err error) {
	const defaultSync, noSync = false, true
	old, err := openBolt(path, &bbolt.Options{ReadOnly: true}, defaultSync)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	fresh := path + ".new"
	if err := os.RemoveAll(fresh); err != nil { // left over from an interrupted rebuild
		return err
	}
	to, err := openBolt(fresh, new(bbolt.Options), noSync) // synced once, after the copy
	if err != nil {
		return err
	}
	if err := errors.Join(copyTail(old, to, snapshot), to.Sync(), to.Close()); err != nil {
		return err
	}
	if _, err := verifyBolt(fresh); err != nil {
		return fmt.Errorf("rebuilt Raft log is corrupt, keeping the original: %w", err)
	}
	if err := os.Rename(fresh, path); err != nil {
		return err
	}
	return fsync.Dir(filepath.Dir(path))
}

// copyTail copies what a rebuilt Raft database needs from the old one: the stable-store values (server
// ID, term, vote, format version and stale tail mark) and the tail of the log. snapshot is the index of the latest
// snapshot.
func copyTail(old, to *raftboltdb.BoltStore, snapshot uint64) error {
	for _, key := range append(checksummedKeys(), formatKey, staleTailKey) {
		value, err := old.Get(key)
		if err == nil {
			err = to.Set(key, value)
		}
		if err != nil && !isNotFound(err) {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	first, err1 := old.FirstIndex()
	last, err2 := old.LastIndex()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if last == 0 || last < snapshot {
		return nil // a log that ends before the snapshot has nothing worth copying
	}

	from, err := tailStart(old, first, last, snapshot)
	if err != nil {
		return err
	}
	return copyEntries(old, to, from, last)
}

// tailStart returns the index of the first entry to keep of a log that spans first to last. Every entry after
// the index snapshot is kept. So are earlier ones, for lagging followers, until the total size reaches
// snapshotBytes.
func tailStart(store *raftboltdb.BoltStore, first, last, snapshot uint64) (uint64, error) {
	from := last + 1 // nothing is kept yet
	size := 0
	for from > first {
		previous := from - 1
		if previous <= snapshot && size >= snapshotBytes {
			break
		}
		var entry raft.Log
		if err := store.GetLog(previous, &entry); err != nil {
			return 0, fmt.Errorf("read entry %d (log spans %d to %d): %w", previous, first, last, err)
		}
		size += len(entry.Data)
		from = previous
	}
	return from, nil
}

// copyEntries copies the log entries from first to last, inclusive, in batches of about 1 MiB.
func copyEntries(old, to *raftboltdb.BoltStore, first, last uint64) error {
	var logs []*raft.Log
	size := 0
	for i := first; i <= last; i++ {
		l := new(raft.Log)
		if err := old.GetLog(i, l); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
		logs = append(logs, l)
		size += len(l.Data)
		if size > 1<<20 || i == last {
			if err := to.StoreLogs(logs); err != nil {
				return err
			}
			logs, size = nil, 0
		}
	}
	return nil
}

// openBolt opens Raft's bbolt database, waiting up to one second for the file lock.
func openBolt(path string, o *bbolt.Options, noSync bool) (*raftboltdb.BoltStore, error) {
	o.Timeout = time.Second
	o.NoFreelistSync = true // otherwise every commit writes the ever-growing freelist
	o.FreelistType = bbolt.FreelistMapType
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, NoSync: noSync, BoltOptions: o})
	return store, explainOpenError(path, err)
}

// checkMetaPages verifies that both bbolt meta pages are valid and belong to consecutive
// transactions. If the newer one is corrupt, bbolt silently falls back to the older one and loses
// the last acknowledged write. A crash cannot tear a meta page, because its data fits in one sector.
func checkMetaPages(path string, pageSize int) error {
	pages, err := os.Open(path)
	if err != nil {
		return err
	}
	defer pages.Close()
	// The metadata follows the page header. It ends with the transaction ID and an FNV-1a checksum; see Meta in
	// bbolt's internal/common.
	const pageHeaderBytes, metaBytes = 16, 64
	const txOffset, checksumOffset = 48, 56
	var tx [2]uint64
	for i := range tx {
		meta := make([]byte, metaBytes)
		if _, err := pages.ReadAt(meta, int64(i*pageSize+pageHeaderBytes)); err != nil {
			return fmt.Errorf("bbolt meta page %d: %w", i, err)
		}
		sum := fnv.New64a()
		sum.Write(meta[:checksumOffset])
		if sum.Sum64() != binary.NativeEndian.Uint64(meta[checksumOffset:]) {
			return fmt.Errorf("bbolt meta page %d: %w", i, errChecksum)
		}
		tx[i] = binary.NativeEndian.Uint64(meta[txOffset:])
	}
	if tx[0] != tx[1]+1 && tx[1] != tx[0]+1 {
		return fmt.Errorf("bbolt meta pages have non-consecutive transaction IDs %d and %d", tx[0], tx[1])
	}
	return nil
}
