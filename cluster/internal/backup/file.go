package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// Info describes a backup file. operate.BackupInfo documents the fields.
type Info struct {
	File      string
	ClusterID string
	Region    string
	Node      string
	Life      uint64
	Seq       uint64
	Time      string
	Digest    string
	Chain     string
	Bytes     int64
	Keyring   string

	sealedKeys string // see keyring.Ring.SealLeaves
	origin     statedb.Origin
	// Region times of the first log record, the oldest that was not archived, and the last, in Unix milliseconds.
	firstAt, retainedAt, lastAt int64
}

// Sealed reports whether the backup carries its own wrapping keys.
func (info Info) Sealed() bool { return info.sealedKeys != "" }

// decryptsWith reports whether ring decrypts the wrapping keys in a sealed backup.
func (info Info) decryptsWith(ring *keyring.Ring) bool {
	_, err := ring.OpenLeaves([]byte(info.sealedKeys))
	return err == nil
}

// Written returns when the backup was made, by the system clock. It reports false if that is unknown.
func (info Info) Written() (time.Time, bool) {
	if info.origin.Time != 0 {
		return time.Unix(info.origin.Time, 0).UTC(), true
	}
	_, at, ok := parseName(filepath.Base(info.File))
	return at, ok
}

const (
	stampLayout  = "20060102T150405Z" // a scheduled backup is named REGION.STAMP
	failedSuffix = ".failed"          // marks a backup that failed its trial restore
)

// Open opens a local or s3:// backup file.
func Open(ctx context.Context, file string) (io.ReadCloser, error) {
	dir, name := objectstore.Split(file)
	place, err := objectstore.Open(ctx, dir)
	if err != nil {
		return nil, err
	}
	return place.Get(ctx, name)
}

// Inspect reads a backup to its end and verifies its checksums. A storage failure is returned as an
// *fs.PathError.
func Inspect(ctx context.Context, file string) (Info, error) {
	f, err := Open(ctx, file)
	if err != nil {
		return Info{}, err
	}
	defer f.Close()
	info, _, err := inspect(f, nil)
	info.File = file
	return info, readError(file, err)
}

// readHeader is like Inspect, but reads only the start of the file. The result's Life can be too low, and its firstAt
// is 0 unless log records were archived.
func readHeader(ctx context.Context, file string) (info Info, err error) {
	err = withFile(ctx, file, func(in io.Reader) error {
		header, err := statedb.InspectHeader(in)
		info = headerInfo(header)
		return readError(file, err)
	})
	info.File = file
	return info, err
}

func headerInfo(h statedb.Header) Info {
	info := Info{
		ClusterID: h.ClusterID,
		Region:    h.Region,
		Life:      h.Life,
		Seq:       h.Seq,
		Digest:    h.Digest.String(),
		Chain:     hex.EncodeToString(h.Chain[:]),
		origin:    h.Origin,
		firstAt:   h.Archived.CreatedAt,
		lastAt:    h.At,
	}
	if h.Seq > 0 {
		info.Time = time.UnixMilli(h.At).UTC().Format(time.RFC3339Nano)
	}
	return info
}

// readError classifies and explains an error from parsing a backup. It returns nil for nil.
func readError(file string, err error) error {
	switch pathErr := (*fs.PathError)(nil); {
	case err == nil:
		return nil
	case errors.Is(err, format.ErrNewer):
		return fmt.Errorf("backup %s: %w: restore it with the version of meridian that wrote it, or a later one",
			file, err)
	case errors.As(err, &pathErr):
		return pathErr
	}
	return damagedError{fmt.Errorf("%s is damaged, or no backup: %w; use another backup of that Region", file, err)}
}

// damagedError reports a file that could be read but is not an intact backup.
type damagedError struct{ error }

func (e damagedError) Unwrap() error { return e.error }

// unusable reports whether err is caused by the backup file itself. After any other error, such as
// a broken connection, falling back to an older backup would lose data needlessly.
func unusable(err error) bool {
	return errors.As(err, new(damagedError)) || errors.Is(err, fs.ErrNotExist)
}

// InspectState verifies a state snapshot. The returned Life is the latest that the snapshot records.
func InspectState(r io.Reader) (statedb.Meta, error) {
	_, m, err := inspect(r, nil)
	return m, err
}

// inspect verifies a backup or a state snapshot, and passes each row to visit, if that is not nil.
func inspect(r io.Reader, visit func(key, value []byte)) (Info, statedb.Meta, error) {
	var size byteCounter
	var firstRecord []byte // the oldest that was not archived
	life := uint64(0)
	h, keys, err := statedb.Inspect(io.TeeReader(r, &size), func(key, value []byte) {
		life = max(life, keyengine.LifeIn(key, value))
		if firstRecord == nil && bytes.HasPrefix(key, []byte("e/")) {
			firstRecord = bytes.Clone(value)
		}
		if visit != nil {
			visit(key, value)
		}
	})
	if err != nil {
		return Info{}, h.Meta, err
	}
	h.Life = max(h.Life, life)
	info := headerInfo(h)
	info.Bytes, info.sealedKeys = int64(size), string(keys)
	info.retainedAt = cmp.Or(recordTime(firstRecord), info.lastAt)
	if h.Archived.Seq == 0 {
		info.firstAt = recordTime(firstRecord)
	}
	return info, h.Meta, nil
}

// recordTime returns the Region time in a row of the event log, or 0 if the row is missing or invalid.
func recordTime(row []byte) int64 {
	var stored statedb.Stored
	if err := canonical.Unmarshal(row, &stored); err != nil {
		return 0
	}
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		return 0
	}
	return record.At
}

type byteCounter int64

func (c *byteCounter) Write(b []byte) (int, error) {
	*c += byteCounter(len(b))
	return len(b), nil
}

// entry is a file in a backup directory.
type entry struct {
	path   string
	region string    // from the name of a scheduled backup; empty for other files
	time   time.Time // from the name of a scheduled backup, or else the modification time
	failed bool
}

// parseName parses the name of a scheduled backup.
func parseName(name string) (region string, at time.Time, ok bool) {
	region, stamp, _ := strings.Cut(name, ".")
	at, err := time.Parse(stampLayout, stamp)
	return region, at, err == nil
}

// list returns the files of a directory or S3 prefix, sorted by name.
func list(ctx context.Context, dir string) (entries []entry, err error) {
	place, err := objectstore.Open(ctx, dir)
	if err != nil {
		return nil, err
	}
	for f, err := range place.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		e := entry{path: objectstore.Join(place, f.Name), time: f.Time}
		name, failed := strings.CutSuffix(f.Name, failedSuffix)
		if region, at, ok := parseName(name); ok {
			e.region, e.time = region, at
		}
		e.failed = failed
		entries = append(entries, e)
	}
	return entries, nil
}

// expand lists name if it is a directory or S3 prefix, with or without a trailing slash. It returns
// nil for a file.
func expand(ctx context.Context, name string) ([]entry, error) {
	if _, base := objectstore.Split(name); base != "" {
		if objectstore.Remote(name) {
			f, err := Open(ctx, name)
			if err == nil {
				return nil, f.Close()
			}
			if !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			return list(ctx, name)
		}
		if info, err := os.Stat(name); err != nil || !info.IsDir() {
			return nil, nil // opening the file reports the error
		}
	}
	entries, err := list(ctx, name)
	if err == nil && len(entries) == 0 {
		err = usagef("there is no file in %s", name)
	}
	return entries, err
}

// Files expands each directory in names to the files that it contains.
func Files(ctx context.Context, names ...string) (files []string, err error) {
	for _, name := range names {
		entries, err := expand(ctx, name)
		if err != nil {
			return nil, err
		}
		if entries == nil {
			files = append(files, name)
		}
		for _, e := range entries {
			files = append(files, e.path)
		}
	}
	return files, nil
}

// Check inspects the named backup files, and all files in the named directories. Damaged files in a
// directory are skipped with a warning, unless the directory has no intact backup.
func Check(ctx context.Context, names []string, logf Logf) (infos []Info, err error) {
	for _, name := range names {
		files, err := Files(ctx, name)
		if err != nil {
			return nil, err
		}
		before := len(infos)
		for _, file := range files {
			switch info, err := Inspect(ctx, file); {
			case err != nil && (file == name || !unusable(err)):
				return nil, err
			case err != nil:
				logf("warning: skipping %s: %v", file, err)
			case file != name && strings.HasSuffix(file, failedSuffix):
				logf("warning: skipping %s: it failed its trial restore", file)
			default:
				infos = append(infos, info)
			}
		}
		if len(infos) == before {
			return nil, fmt.Errorf("%s has no usable backup", name)
		}
	}
	return infos, nil
}

// absolute makes a local path independent of the working directory.
func absolute(path string) (string, error) {
	if objectstore.Remote(path) {
		return path, nil
	}
	return filepath.Abs(path)
}
