package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
)

// maxEarlier bounds the earlier backups that the catalog remembers for a Region. Scheduled backups
// are also found by listing their directory or S3 prefix.
const maxEarlier = 50

// Catalog is the record of a cluster's successful backups, in backups.json.
type Catalog struct{ Dir layout.Dir }

// Read returns the catalog, which is empty before the first backup.
func (c Catalog) Read() (layout.BackupsFile, error) {
	f := layout.BackupsFile{Format: layout.Format}
	err := layout.ReadFile(c.Dir.BackupsFile(), &f)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if f.Newest == nil {
		f.Newest = map[string]layout.Backup{}
	}
	if f.Earlier == nil {
		f.Earlier = map[string][]layout.Backup{}
	}
	if f.Keyrings == nil {
		f.Keyrings = map[string][]string{}
	}
	return f, err
}

func (c Catalog) update(change func(layout.BackupsFile)) error {
	unlock, err := lockDataDir(c.Dir)
	if err != nil {
		return err
	}
	defer unlock()
	f, err := c.Read()
	if err != nil {
		return err
	}
	change(f)
	return layout.WriteFile(c.Dir.BackupsFile(), f, 0o644)
}

func (c Catalog) add(region string, schedule *layout.Backups, next func(previous layout.Backup) layout.Backup) error {
	return c.update(func(f layout.BackupsFile) {
		previous := f.Newest[region]
		if previous.File != "" {
			f.Earlier[region] = trimEarlier(slices.Insert(f.Earlier[region], 0, previous), schedule)
		}
		f.Newest[region] = next(previous)
		rememberKeyring(f, region, f.Newest[region].Keyring)
	})
}

// trimEarlier forgets one backup if there are too many. It prefers the oldest that a listing finds anyway, so that
// the scheduled backups of a node that is behind do not displace a complete manual one.
func trimEarlier(newestFirst []layout.Backup, schedule *layout.Backups) []layout.Backup {
	if len(newestFirst) <= maxEarlier {
		return newestFirst
	}
	for i, b := range slices.Backward(newestFirst) {
		_, _, stamped := parseName(filepath.Base(b.File))
		if stamped && schedule != nil && filepath.Dir(b.File) == filepath.Clean(schedule.To) {
			return slices.Delete(newestFirst, i, i+1)
		}
	}
	return newestFirst[:maxEarlier]
}

// setKeyring records dir as the ring directory of the Region's newest backup.
func (c Catalog) setKeyring(region, dir string) error {
	return c.update(func(f layout.BackupsFile) {
		b := f.Newest[region]
		b.Keyring = dir
		f.Newest[region] = b
		rememberKeyring(f, region, dir)
	})
}

func rememberKeyring(f layout.BackupsFile, region, dir string) {
	if dir != "" && !slices.Contains(f.Keyrings[region], dir) {
		f.Keyrings[region] = append(f.Keyrings[region], dir)
	}
}

// AddOrigin records the backup that a Region was restored from. It does not count as the Region's
// newest backup, so the schedule backs up the restored cluster at once.
func (c Catalog) AddOrigin(info Info, keyring string) error {
	file, err := absolute(info.File)
	if err != nil {
		return err
	}
	if keyring, err = absolute(keyring); err != nil {
		return err
	}
	origin := layout.Backup{File: file, Keyring: keyring}
	if _, at, ok := parseName(filepath.Base(file)); ok {
		origin.Time = at.Format(time.RFC3339)
	}
	return c.update(func(f layout.BackupsFile) {
		f.Earlier[info.Region] = append(f.Earlier[info.Region], origin)
		rememberKeyring(f, info.Region, keyring)
	})
}

// NewestUsable returns the backup to recover a Region from, or nil. A backup is usable if it is intact
// and a known key ring decrypts it. NewestUsable reads the files, unless it has done so recently.
//
// It prefers the newest backup that this data directory wrote, unless an older one has more of the same log, and next
// the one that it was restored from. A file that cannot be read now counts as usable. Other backups at the schedule's
// place come from a cluster that this one was restored or copied from. If they are of several histories, the result
// names that place instead of a file, so that a recovery lists them. The last resort is a backup whose key ring is not
// at hand.
func (c Catalog) NewestUsable(ctx context.Context, cluster *layout.Cluster, region string) (*layout.Backup, error) {
	catalog, err := c.Read()
	if err != nil {
		return nil, err
	}
	newestFirst, ringDirs := knownBackups(ctx, catalog, cluster.Backups, region)
	rings := ringsByDir(ctx, ringDirs)
	var own, origin, found, unchecked choice
	for _, b := range newestFirst {
		if !own.prefersOlder(ctx, b.File) {
			continue
		}
		info, err := inspectCached(ctx, b.File)
		if unusable(err) { // damaged or deleted
			continue
		}
		recorded := c.Wrote(region, b.File)
		if err != nil && recorded && own.backup == nil { // the file may be intact
			return &b, nil
		}
		if err != nil {
			unchecked.backup = cmp.Or(unchecked.backup, &b)
			continue
		}
		if info.Region != region || !BelongsTo(info, cluster) {
			continue
		}
		best := &found
		switch {
		case recorded && info.ClusterID == cluster.ID:
			best = &own
		case recorded:
			best = &origin
		}
		if !best.prefersOlder(ctx, b.File) {
			continue
		}
		dirs := append([]string{b.Keyring}, ringDirs...) // b.Keyring is the directory that was recorded for b
		i := slices.IndexFunc(dirs, func(dir string) bool { return rings[dir] != nil && c.decrypts(rings[dir], info) })
		if i >= 0 {
			b.Keyring = dirs[i]
			*best = choice{&b, info}
			continue
		}
		mayHaveRing := rings[b.Keyring] == nil || len(rings[b.Keyring].unopenedFor(info)) > 0
		if mayHaveRing && unchecked.prefersOlder(ctx, b.File) {
			unchecked = choice{&b, info}
		}
	}
	if best := cmp.Or(own.backup, origin.backup); best != nil || found.backup == nil {
		return cmp.Or(best, unchecked.backup), nil
	}
	if isAmbiguous(rings[found.backup.Keyring], cluster, found.info, newestFirst) {
		found.backup.File = cluster.Backups.To
	}
	return found.backup, nil
}

// isAmbiguous reports whether the schedule's place has several histories that a Region could be recovered from. newest
// is the best of its backups there. The result is cached until a file is added or removed.
func isAmbiguous(rings *Rings, cluster *layout.Cluster, newest Info, known []layout.Backup) bool {
	belongs := func(info Info) error {
		if !BelongsTo(info, cluster) {
			return errOtherHistory
		}
		return nil
	}
	ambiguous := func(err error) bool { return errors.As(err, new(*AmbiguousError)) }
	_, err := fileChecks.do(rings.ctx, newest.File, fmt.Sprint("select ", len(known)), ambiguous, func() (Info, error) {
		s := Selection{Region: newest.Region, Accept: belongs, Logf: func(string, ...any) {}}
		_, _, err := rings.Select(cluster.Backups.To, s)
		return newest, err
	})
	return ambiguous(err)
}

// MissingDir returns a directory that should hold best or a newer backup, or its key ring, but that may not be
// mounted. It returns "" if there is none. best is the result of [Catalog.NewestUsable].
func (c Catalog) MissingDir(ctx context.Context, cluster *layout.Cluster, region string, best *layout.Backup) string {
	catalog, _ := c.Read() // NewestUsable has reported any error
	newestFirst, _ := knownBackups(ctx, catalog, cluster.Backups, region)
	for _, b := range newestFirst {
		isBest := best != nil && b.File == best.File
		if isBest {
			b = *best // its key ring may have been found elsewhere
		}
		dir := b.Keyring
		if !objectstore.Remote(b.File) && !exists(b.File) {
			dir = filepath.Dir(b.File)
		}
		if dir != "" && mayBeUnmounted(dir) {
			return dir
		}
		if isBest {
			break
		}
	}
	return ""
}

// mayBeUnmounted reports whether dir is missing, or is empty like a mount point.
func mayBeUnmounted(dir string) bool {
	entries, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && len(entries) == 0)
}

// CurrentRings returns the directories of the key rings that this data directory has saved since the Region's last
// recovery or reset. Each decrypts all of the Region's keys, because it also derives the later wrapping keys. A ring
// that a copy of the data directory saved may lack some.
func (c Catalog) CurrentRings(cluster *layout.Cluster, region string) (paths []string) {
	catalog, catalogErr := c.Read()
	s, ownerErr := readSuccession(c.Dir, cluster)
	if catalogErr != nil || ownerErr != nil {
		return nil
	}
	o := ownerOf(cluster, s, region)
	m := &Manager{Name: region, Schedule: cluster.Backups}
	for _, dir := range m.knownRingDirs(catalog) {
		rings, _ := savedRings(dir) // another directory may be readable
		for _, ring := range rings {
			isOwn := ring.ClusterID == cluster.ID && ring.Region == region && ring.Writer == o.writer()
			if isOwn && o.isCurrent(ring.version()) {
				paths = append(paths, ring.path)
			}
		}
	}
	return paths
}

// choice is the best backup so far of a search that goes from the newest to the oldest.
type choice struct {
	backup *layout.Backup // nil if there is none yet
	info   Info
}

// prefersOlder reports whether the older backup in file would be a better choice.
func (c choice) prefersOlder(ctx context.Context, file string) bool {
	if c.backup == nil {
		return true
	}
	longer, _ := extends(ctx, file, c.info) // a recovery could not read the file either
	return longer
}

// ringsByDir returns the key rings in each of dirs. It omits directories that are missing or unreachable.
func ringsByDir(ctx context.Context, dirs []string) map[string]*Rings {
	rings := map[string]*Rings{}
	for _, dir := range dirs {
		if _, err := os.Stat(dir); err == nil {
			rings[dir] = NewRings(ctx, []string{dir})
		}
	}
	return rings
}

// inspectCached is like Inspect, but reuses a recent success, or a recent finding that the file is unusable.
func inspectCached(ctx context.Context, file string) (Info, error) {
	const variant = "" // only a trial restore depends on more than the file
	return fileChecks.do(ctx, file, variant, unusable, func() (Info, error) { return Inspect(ctx, file) })
}

// knownBackups returns a Region's backups, newest first: those in the catalog and those found at the
// destination of scheduled backups. It also returns the directories with copies of the Region's key
// ring, which is needed to decrypt them.
func knownBackups(
	ctx context.Context, f layout.BackupsFile, b *layout.Backups, region string,
) (backups []layout.Backup, ringDirs []string) {
	backups = slices.Concat([]layout.Backup{f.Newest[region]}, f.Earlier[region])
	if b != nil {
		ringDir := (&Manager{Name: region, Schedule: b}).scheduledRingDir()
		ringDirs = append(ringDirs, ringDir)
		entries, _ := list(ctx, b.To) // if the place is unreachable, the recorded backups remain
		for _, e := range entries {
			inCatalog := slices.ContainsFunc(backups, func(b layout.Backup) bool { return b.File == e.path })
			if e.region == region && !e.failed && !inCatalog {
				found := layout.Backup{File: e.path, Keyring: ringDir, Time: e.time.Format(time.RFC3339)}
				backups = append(backups, found)
			}
		}
	}
	for _, b := range backups {
		if !slices.Contains(ringDirs, b.Keyring) {
			ringDirs = append(ringDirs, b.Keyring)
		}
	}
	// f.Newest has no file before the first backup, although it may already name a key ring directory.
	backups = slices.DeleteFunc(backups, func(b layout.Backup) bool { return b.File == "" })
	// The times are in UTC, so text order is time order.
	slices.SortStableFunc(backups, func(a, b layout.Backup) int { return cmp.Compare(b.Time, a.Time) })
	return backups, ringDirs
}

// decrypts reports whether rings contains a key ring that decrypts backup info. A ring from the same
// life as the backup always does, so it needs no trial restore.
func (c Catalog) decrypts(rings *Rings, info Info) bool {
	// A key ring may need a secret or a permission that this process lacks. Its manifest must then do.
	fits := func(m manifest) bool { return m.Life == 0 || m.Life == max(info.Life, 1) || info.Sealed() }
	if slices.ContainsFunc(rings.unopenedFor(info), fits) {
		return true
	}
	candidates, err := rings.candidates(info)
	if err != nil {
		return false
	}
	if candidates[0].Life == max(info.Life, 1) {
		return true
	}
	var variant strings.Builder
	variant.WriteString("trial")
	for _, s := range candidates {
		variant.WriteString(" " + s.ring.DestroyedDigest())
	}
	wrongRing := func(err error) bool { return errors.Is(err, rebirth.ErrWrongRing) }
	_, err = fileChecks.do(rings.ctx, info.File, variant.String(), wrongRing, func() (Info, error) {
		_, err := rings.trial(string(c.Dir), info)
		return info, err
	})
	return err == nil || inconclusive(err)
}

// Wrote reports whether a backup of a Region is known to come from this data directory, and not from a
// copy that shares its cluster ID and its schedule's place.
func (c Catalog) Wrote(region, file string) bool {
	return len(c.written(region, []entry{{path: file}})) > 0
}

func locked(dir string) bool {
	note, _ := layout.NodeDir(dir).Ring().Note()
	return note != ""
}
