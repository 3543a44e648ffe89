package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// ledger records who wrote each of a Region's backups that is named like a scheduled one. It is
// separate from the catalog, whose size is limited.
type ledger struct {
	Format int                    `json:"format"`
	Files  map[string]ledgerEntry `json:"files"` // by path, without failedSuffix
}

// origin says who wrote a backup. The zero value means unknown.
type origin struct {
	ClusterID string `json:"clusterId"`
	Owner     string `json:"owner,omitempty"` // the ID of a tenure
	Scheduled bool   `json:"scheduled,omitempty"`
}

// ledgerEntry is neither Scheduled nor Manual for a file that the cluster only found.
type ledgerEntry struct {
	origin
	Manual bool `json:"manual,omitempty"`
}

func ledgerFile(dir layout.Dir, region string) string {
	return filepath.Join(string(dir), "backups."+region+".json")
}

func readLedger(dir layout.Dir, region string) (ledger, error) {
	l, path := ledger{Format: layout.Format}, ledgerFile(dir, region)
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &l)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return l, fmt.Errorf("read %s: %w; if you remove it, "+
			"the existing backups expire only through `meridian backup prune`", path, err)
	}
	if l.Files == nil {
		l.Files = map[string]ledgerEntry{}
	}
	return l, format.Check(path, l.Format, layout.Format)
}

// finder returns a function that finds a file's entry, also if the file was written through another path.
func (l ledger) finder() func(file string) ledgerEntry {
	written := map[string][]string{} // paths by file name
	for path, e := range l.Files {
		if e.Scheduled || e.Manual {
			written[filepath.Base(path)] = append(written[filepath.Base(path)], path)
		}
	}
	return func(file string) ledgerEntry {
		for _, path := range written[filepath.Base(file)] {
			if sameFile(path, file) {
				return l.Files[path]
			}
		}
		return l.Files[file]
	}
}

func (m *Manager) updateLedger(change func(files map[string]ledgerEntry)) error {
	unlock, err := lockDataDir(m.Dir)
	if err != nil {
		return err
	}
	defer unlock()
	l, err := readLedger(m.Dir, m.Name)
	if err != nil {
		return err
	}
	change(l.Files)
	return layout.WriteFile(ledgerFile(m.Dir, m.Name), l, 0o644)
}

// storedBackup is a file at the schedule's place that is named like a scheduled backup of the Region.
type storedBackup struct {
	entry
	ledgerEntry
	unreadable bool // for now, perhaps because another user wrote it, so its origin is unknown
}

func (b storedBackup) ledgerKey() string { return strings.TrimSuffix(b.path, failedSuffix) }

// survey lists the Region's backups at the destination of scheduled backups, each with who wrote it. That
// comes from the ledger, a local record of the files there, or else from the file's header.
//
// It then brings the ledger up to date: it adds the files that are new, and drops those that are gone.
// A missing scheduled backup keeps its entry until it is older than cutoff, the limit of retention, and a manual one
// for good, because its disk may not be mounted.
func (m *Manager) survey(ctx context.Context, cutoff time.Time) ([]storedBackup, error) {
	entries, err := list(ctx, m.Schedule.To)
	if err != nil {
		return nil, err
	}
	l, err := readLedger(m.Dir, m.Name)
	if err != nil {
		return nil, err
	}
	var backups []storedBackup
	entryOf := l.finder()
	listed := map[string]ledgerEntry{}
	for _, e := range entries {
		if e.region != m.Name {
			continue
		}
		b := storedBackup{entry: e}
		b.ledgerEntry = entryOf(b.ledgerKey())
		if b.ClusterID == "" { // the ledger does not know the writer
			b.ClusterID, err = readClusterID(ctx, b.path)
			b.unreadable = err != nil
		}
		backups = append(backups, b)
		listed[b.ledgerKey()] = b.ledgerEntry
	}
	return backups, m.updateLedger(func(files map[string]ledgerEntry) {
		maps.DeleteFunc(files, func(path string, e ledgerEntry) bool {
			_, present := listed[path]
			_, at, _ := parseName(filepath.Base(path))
			// A recent backup may be newer than the listing, or on a disk that is not mounted.
			recent := e.Scheduled && !at.Before(cutoff)
			return !present && !recent && !e.Manual
		})
		for path, e := range listed {
			if known := files[path]; !known.Scheduled && !known.Manual { // never overwrite a known writer
				files[path] = e
			}
		}
	})
}

// readClusterID returns the cluster ID in a backup's header, or "" if the file has no valid header.
func readClusterID(ctx context.Context, file string) (string, error) {
	header, err := readHeader(ctx, file)
	if errors.As(err, new(damagedError)) {
		return "", nil
	}
	return header.ClusterID, err
}

// isStorageError reports whether err is a failure to read or write a file, not one of its contents.
func isStorageError(err error) bool { return errors.As(err, new(*fs.PathError)) }

// cutoff returns the time before which backups have expired, if the newest was started at newest.
func (m *Manager) cutoff(newest time.Time) time.Time {
	return newest.Add(-time.Duration(m.Schedule.Keep) * time.Millisecond)
}

// expire deletes the schedule's own backups that are older than cutoff, except those that have more of the log
// than newest, and then the key rings that only they needed. Clusters can share storage, so it skips all other files.
func (m *Manager) expire(ctx context.Context, cutoff time.Time, newest Info, generation string) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	backups, err := m.survey(ctx, cutoff)
	if err != nil {
		return err
	}
	var remaining []storedBackup
	for _, b := range backups {
		if !o.expires(b.origin) || !b.time.Before(cutoff) {
			remaining = append(remaining, b)
			continue
		}
		longer, err := extends(ctx, b.path, newest)
		if err != nil {
			return fmt.Errorf("compare expired backup with the new one: %w", err)
		}
		if longer {
			m.Logf("warning: %s does not expire, because it has log records that node %s lacks", b.path, newest.Node)
			remaining = append(remaining, b)
			continue
		}
		if err := m.expireBackup(ctx, b); err != nil {
			return fmt.Errorf("remove expired backup: %w", err)
		}
	}
	noneExpired := len(remaining) == len(backups) // as on an empty mount point, whose listing shows nothing
	if noneExpired || m.scheduledRingDir() == "" {
		return nil
	}
	return m.expireRings(o, cutoff, generation, remaining)
}

// expireRings erases the schedule's key rings of the current generation whose backups have all expired, and with them
// the keys that were deleted. The ring of the newest backup stays, and decrypts all other keys.
func (m *Manager) expireRings(o owner, cutoff time.Time, generation string, remaining []storedBackup) error {
	dir := m.scheduledRingDir()
	unlock, err := lockRingDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	rings, err := savedRings(dir)
	if err != nil {
		return err
	}
	stays := func(s savedRing) bool {
		mayNeed := func(b storedBackup) bool { // a backup can be named up to maxNameAttempts seconds after its start
			return !b.time.Before(s.First) && !b.time.After(s.Last.Add(maxNameAttempts*time.Second))
		}
		isCurrent := o.saved(s) && s.Generation == generation
		isAtTopLevel := s.sharesFile(dir, keystoreFile)
		return !isCurrent || isAtTopLevel || !s.isDue(m.Schedule, cutoff) || slices.ContainsFunc(remaining, mayNeed)
	}
	return m.eraseRings(dir, slices.DeleteFunc(rings, stays)...)
}

// isDue reports whether only the schedule's backups from before cutoff have saved a key ring.
func (u usage) isDue(schedule *layout.Backups, cutoff time.Time) bool {
	return schedule != nil && !u.Pinned && u.Place == schedule.To && u.Last.Before(cutoff)
}

// expireBackup deletes a backup, unless its header shows that another cluster has taken the name.
func (m *Manager) expireBackup(ctx context.Context, b storedBackup) error {
	id, err := readClusterID(ctx, b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || (id != "" && id != b.ClusterID) {
		return err
	}
	return m.deleteBackup(ctx, b.path)
}
