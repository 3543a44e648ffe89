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
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/storage"
)

// Info describes a backup file. cluster.BackupInfo documents the fields.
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
	// Region times of the first and the last log record, in Unix milliseconds.
	firstAt, lastAt int64
}

// Sealed reports whether the backup carries its own wrapping keys.
func (b Info) Sealed() bool { return b.sealedKeys != "" }

const (
	stampLayout  = "20060102T150405Z" // a scheduled backup is named REGION.STAMP
	failedSuffix = ".failed"          // marks a backup that failed its trial restore
)

// Open opens a local or s3:// backup file.
func Open(ctx context.Context, file string) (io.ReadCloser, error) {
	dir, name := storage.Split(file)
	place, err := storage.Open(ctx, dir)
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

// readHeader is like Inspect, but reads only the start of the file.
func readHeader(ctx context.Context, file string) (header keystore.Meta, err error) {
	err = withFile(ctx, file, func(in io.Reader) error {
		header, err = keystore.InspectHeader(in)
		return readError(file, err)
	})
	return header, err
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

// InspectState verifies a state snapshot. The returned Life is the Region's latest recovery epoch that the
// snapshot records.
func InspectState(r io.Reader) (keystore.Meta, error) {
	_, m, err := inspect(r, nil)
	return m, err
}

// inspect verifies a backup or a state snapshot, and passes each row to visit, if that is not nil.
func inspect(r io.Reader, visit func(key, value []byte)) (Info, keystore.Meta, error) {
	var size byteCounter
	var firstRecord []byte // the oldest that was not archived
	life := uint64(0)
	m, keys, err := keystore.InspectSealed(io.TeeReader(r, &size), func(key, value []byte) {
		life = max(life, keyengine.LifeIn(key, value))
		if firstRecord == nil && bytes.HasPrefix(key, []byte("e/")) {
			firstRecord = bytes.Clone(value)
		}
		if visit != nil {
			visit(key, value)
		}
	})
	if err != nil {
		return Info{}, m, err
	}
	m.Life = max(m.Life, life)
	info := Info{
		ClusterID:  m.ClusterID,
		Region:     m.Region,
		Life:       m.Life,
		Seq:        m.Seq,
		Digest:     m.Digest.String(),
		Chain:      hex.EncodeToString(m.Chain[:]),
		Bytes:      int64(size),
		sealedKeys: string(keys),
		firstAt:    m.Archived.Born,
		lastAt:     m.At,
	}
	if m.Archived.Seq == 0 {
		info.firstAt = recordTime(firstRecord)
	}
	if m.Seq > 0 {
		info.Time = time.UnixMilli(m.At).UTC().Format(time.RFC3339Nano)
	}
	return info, m, nil
}

// recordTime returns the Region time in a row of the event log, or 0 if the row is missing or invalid.
func recordTime(row []byte) int64 {
	var stored keystore.Stored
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

func (n *byteCounter) Write(b []byte) (int, error) {
	*n += byteCounter(len(b))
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
	place, err := storage.Open(ctx, dir)
	if err != nil {
		return nil, err
	}
	for f, err := range place.List(ctx, "") {
		if err != nil {
			return nil, err
		}
		e := entry{path: storage.Join(place, f.Name), time: f.Time}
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
	if _, base := storage.Split(name); base != "" {
		if storage.Remote(name) {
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

// Select returns the backups to restore from name, which is a file or a directory. From a directory it
// selects each Region's newest backup that is intact, has a key ring in rings, and passes accept, unless an
// older one has more of the same log. It skips unusable files with a warning. If onlyRegion is not empty, it
// ignores the other Regions.
//
// The second result maps each Region whose files were all skipped to the reason for its newest file.
func Select(
	ctx context.Context, name, onlyRegion string, rings *Rings, accept func(Info) error, logf Logf,
) ([]Info, map[string]error, error) {
	entries, err := expand(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if entries == nil { // name is a file
		info, err := Inspect(ctx, name)
		return []Info{info}, nil, err
	}
	if len(rings.places) == 0 {
		return nil, nil, fmt.Errorf("the backups in %s need their key rings: %s", name, keyringAdvice)
	}
	check := func(b Info) error {
		if err := rings.Find(b); err != nil { // there is no key ring for it
			return err
		}
		return accept(b)
	}
	chosen, skipped, err := newestPerRegion(ctx, entries, onlyRegion, rings, check, logf)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range chosen {
		delete(skipped, b.Region)
	}
	if len(chosen) == 0 {
		if len(skipped) > 0 {
			region := slices.Sorted(maps.Keys(skipped))[0]
			return nil, nil, fmt.Errorf("%s has no usable backup of %s: %w", name, region, skipped[region])
		}
		return nil, nil, usagef("%s has no usable backup", name)
	}
	return chosen, skipped, nil
}

// newestPerRegion chooses among the files in entries for [Select]. It warns once about each reason to reject a
// file, and returns in skipped, by Region, the reason for the newest one.
//
// The name of a scheduled backup gives its Region (entry.region) and time, so the header is enough for most.
// For any other file, entry.region is empty, and the time is only that of its last modification.
func newestPerRegion(
	ctx context.Context, entries []entry, onlyRegion string, rings *Rings, check func(Info) error, logf Logf,
) (chosen []Info, skipped map[string]error, err error) {
	slices.SortStableFunc(entries, func(a, b entry) int { return b.time.Compare(a.time) }) // newest first
	skipped = map[string]error{}
	hasScheduled := map[string]bool{} // Regions for which a usable scheduled backup was found
	warned := map[string]bool{}       // by reason
	mayBeWanted := func(region string) bool { return onlyRegion == "" || region == "" || region == onlyRegion }
	indexOf := func(region string) int {
		return slices.IndexFunc(chosen, func(b Info) bool { return b.Region == region })
	}
	for _, e := range entries {
		// e.failed marks a file that failed its trial restore when it was written.
		if e.failed || !mayBeWanted(e.region) {
			continue
		}
		if hasScheduled[e.region] {
			longer, err := rings.outranks(e.path, chosen[indexOf(e.region)])
			if err != nil { // old files may be in cold storage, which must not stop a restore
				logf("warning: cannot tell whether %s has more than the newer backup: %v", e.path, err)
			}
			if !longer {
				continue
			}
		}
		info, err := Inspect(ctx, e.path)
		if err != nil && !unusable(err) { // the file may be intact, so an older backup would lose data needlessly
			return nil, nil, err
		}
		if !mayBeWanted(info.Region) {
			continue
		}
		if err == nil {
			err = check(info)
		}
		region := cmp.Or(info.Region, e.region)
		if err != nil {
			if !warned[err.Error()] {
				logf("warning: skipping %s: %v", e.path, err)
			}
			warned[err.Error()] = true
			if region != "" && skipped[region] == nil {
				skipped[region] = err
			}
			continue
		}
		if e.region == region {
			hasScheduled[region] = true
		}
		i := indexOf(region)
		if i < 0 {
			chosen = append(chosen, info)
			continue
		}
		chosen[i], err = better(rings, chosen[i], info)
		if err != nil {
			return nil, nil, err
		}
	}
	return chosen, skipped, nil
}

// better returns the one to restore of two backups of a Region, given in the order of their files' times. Those
// count last, because copying resets them.
func better(rings *Rings, newer, older Info) (Info, error) {
	if older.ClusterID == newer.ClusterID && compareHistories(older, newer) > 0 {
		return older, nil
	}
	longer, err := rings.outranks(older.File, newer)
	if longer {
		return older, nil
	}
	return newer, err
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
	if storage.Remote(path) {
		return path, nil
	}
	return filepath.Abs(path)
}
