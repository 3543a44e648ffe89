package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// maxPackedBytes bounds a file written by Manager.ExportRing.
const maxPackedBytes = 64 << 20

// Rings finds key rings in the locations (places) that an operator named. A place is a directory of
// key ring copies, a node's directory, a directory with one of those per Region, a cluster's
// directory, or a file written by Manager.ExportRing.
type Rings struct {
	// Partial lets Restore use a ring that decrypts only some of a backup's keys, if none decrypts all.
	Partial bool

	ctx      context.Context
	places   []string
	byRegion map[string][]source
	failure  map[string]error      // why a ring of the Region could not be opened
	unopened map[string][]manifest // of the rings that did not open, but are not known to be damaged
}

// source is a key ring found in one of the locations that the operator named.
type source struct {
	manifest
	place    string
	ring     *keyring.Ring
	settings layout.Files
	cluster  *layout.Cluster // saved with the ring; may be nil
}

// NewRings returns the key rings at the given paths. They are read lazily, using ctx.
func NewRings(ctx context.Context, places []string) *Rings {
	return &Rings{
		ctx:      ctx,
		places:   places,
		byRegion: map[string][]source{},
		failure:  map[string]error{},
		unopened: map[string][]manifest{},
	}
}

// load opens every key ring that may be the Region's in the locations that the operator named, and
// caches the result. The caller must filter out the rings of other Regions and clusters. A ring that
// does not open is skipped, with the reason in r.failure.
func (r *Rings) load(region string) []source {
	if sources, ok := r.byRegion[region]; ok {
		return sources
	}
	r.byRegion[region] = nil
	for _, place := range r.places {
		if files := readPacked(place); files != nil { // a single file from `meridian keyring`
			ring, err := rootlock.ReadRing(r.ctx, files[rootFile], files[keystoreFile], rootlock.SecretsFromEnv())
			clear(files[rootFile]) // do not keep the root key in memory
			r.add(region, source{place: place, ring: ring, settings: files}, err)
			continue
		}
		for _, dir := range ringDirs(place, region) {
			saved, err := savedRings(dir)
			if err != nil {
				r.add(region, source{}, err)
			}
			for _, s := range saved {
				r.addDir(region, source{place: place, manifest: s.manifest}, s.path)
			}
			if len(saved) == 0 || isDataDir(dir) { // a node's own ring, or else the error names what is missing
				r.addDir(region, source{place: place}, dir)
			}
		}
	}
	return r.byRegion[region]
}

func (r *Rings) addDir(region string, s source, dir string) {
	var err error
	s.ring, err = openRing(r.ctx, dir)
	// A node's settings are two levels up, in the directory of its cluster.
	for _, d := range []string{dir, filepath.Join(dir, ".."), filepath.Join(dir, "..", "..")} {
		if files, err := readFiles(d, settingsFiles()...); err == nil && files[clusterFile] != nil {
			s.settings = files
			break
		}
	}
	r.add(region, s, err)
}

func (r *Rings) add(region string, s source, err error) {
	if err != nil {
		// A ring that exists but does not open says more than a place without one.
		if first := r.failure[region]; first == nil || isMissing(first) {
			r.failure[region] = err
		}
		damaged := errors.Is(err, keyring.ErrKeystore) || errors.Is(err, keyring.ErrRoot)
		if !damaged && !isMissing(err) {
			r.unopened[region] = append(r.unopened[region], s.manifest)
		}
		return
	}
	s.cluster = parseCluster(s.settings)
	if s.Generation != s.ring.Generation() {
		s.manifest = describe(s.ring, s.cluster)
	}
	r.byRegion[region] = append(r.byRegion[region], s)
}

// Current returns a ring that was saved since the Region's last recovery or reset, or nil. It merges the copies of
// that ring; see mergeGenerations.
func (r *Rings) Current(c *layout.Cluster, region string) *keyring.Ring {
	o := ownerOf(c, succession{}, region)
	var current []source
	for _, s := range r.load(region) {
		if s.cluster == nil || s.ClusterID != c.ID || s.Region != region {
			continue
		}
		saved := ownerOf(s.cluster, succession{}, region).ringVersion()
		if o.isCurrent(&saved) {
			current = append(current, s)
		}
	}
	if len(current) == 0 {
		return nil
	}
	return mergeGenerations(current)[0].ring
}

// unopenedFor describes the key rings that may decrypt info, but are locked or not accessible.
func (r *Rings) unopenedFor(info Info) (found []manifest) {
	r.load(info.Region)
	for _, m := range r.unopened[info.Region] {
		mayBeOfRegion := m.Region == "" || m.Region == info.Region
		mayBeOfCluster := m.ClusterID == "" || m.ClusterID == info.ClusterID || info.Sealed()
		if mayBeOfRegion && mayBeOfCluster {
			found = append(found, m)
		}
	}
	return found
}

// isMissing reports whether err means that a place holds no key ring.
func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// readPacked returns the contents of a file written by Manager.ExportRing, or nil if path is
// something else.
func readPacked(path string) (files layout.Files) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxPackedBytes {
		return nil
	}
	text, err := os.ReadFile(path)
	defer clear(text)
	if err != nil {
		return nil
	}
	if !json.Valid(text) {
		// A Windows shell or an editor may have saved the file. Decoding leaves copies of the keys in
		// memory, so it is only a fallback.
		decoded, _ := textfile.Decode(text) // empty if this is not text, which Unmarshal rejects
		text = []byte(decoded)
	}
	if json.Unmarshal(text, &files) != nil || files[rootFile] == nil || files[keystoreFile] == nil {
		return nil
	}
	return files
}

func hasRing(dir string) bool {
	return slices.ContainsFunc([]string{keystoreFile, generationsDir}, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	})
}

// ringDirs returns the directories at or below place that may hold a ring of the Region.
func ringDirs(place, region string) []string {
	dirs := []string{place, filepath.Join(place, region)}
	for n := 1; n <= layout.MaxNodes; n++ {
		dirs = append(dirs, string(layout.Dir(place).Node(layout.NodeName(region, n))))
	}
	if dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !hasRing(dir) }); len(dirs) == 0 {
		return []string{place} // opening it explains what is missing
	}
	return dirs
}

// candidates returns the key rings of a backup's cluster and Region, ordered by how close their life is to the
// backup's. Rings from the backup's life or earlier come first, because later rings may have destroyed the wrapping
// keys of KMS keys that exist only in the backup. Copies of the same ring are merged into one. It is an error if there
// is none.
func (r *Rings) candidates(info Info) (found []source, err error) {
	loaded := r.load(info.Region)
	if info.Sealed() {
		return r.unseal(info, loaded)
	}
	for _, s := range loaded {
		if s.Region == info.Region && s.ClusterID == info.ClusterID {
			found = append(found, s)
		}
	}
	if len(found) == 0 {
		return nil, r.noRingError(info, loaded)
	}
	// For a backup of life 3, the order is 3, 2, 1, 4, 5 and so on.
	life := max(info.Life, 1) // 0 also means the first life
	rank := func(s source) uint64 {
		if s.Life <= life {
			return life - s.Life
		}
		return s.Life // greater than the rank of any earlier life
	}
	slices.SortStableFunc(found, func(a, b source) int { return cmp.Compare(rank(a), rank(b)) })
	return mergeGenerations(found), nil
}

// unseal returns the key ring that a sealed backup carries. Any ring of the Region's lineage decrypts that one,
// even a ring of a cluster that was restored from it.
func (r *Rings) unseal(info Info, loaded []source) ([]source, error) {
	for _, s := range loaded {
		ring, err := s.ring.OpenLeaves([]byte(info.sealedKeys))
		if err == nil {
			return []source{{manifest: manifest{Life: max(info.Life, 1)}, place: s.place, ring: ring}}, nil
		}
	}
	sameRegion := func(s source) bool { return s.Region == info.Region && s.ClusterID == info.ClusterID }
	if slices.ContainsFunc(loaded, sameRegion) {
		return nil, fmt.Errorf("%w: `recover-region --empty` or a reset has replaced the key ring of %s between "+
			"this backup and the ones that were given: %s", rebirth.ErrWrongRing, info.Region, keyringAdvice)
	}
	return nil, r.noRingError(info, loaded)
}

const keyringAdvice = "with --keyring, name a directory with keystore and root.key, or a file from `meridian keyring`"

// noRingError explains why there is no key ring for backup info. others are the rings that were found instead.
func (r *Rings) noRingError(info Info, others []source) error {
	failure := r.failure[info.Region]
	if failure != nil && !isMissing(failure) {
		return fmt.Errorf("cannot open the key ring of %s: %w", info.Region, failure)
	}
	reason := errors.New("no --keyring was given")
	if len(others) > 0 {
		s := others[len(others)-1]
		reason = fmt.Errorf("%s is the key ring of %s of cluster %s", s.place, s.Region, s.ClusterID)
	}
	return fmt.Errorf("the key ring of %s of cluster %s is needed, and a backup does not hold it: %s: %w",
		info.Region, info.ClusterID, keyringAdvice, cmp.Or(failure, reason))
}

// mergeGenerations merges the copies of each key ring generation. Each lacks the keys that were deleted before it was
// saved.
func mergeGenerations(sources []source) (merged []source) {
	for _, s := range sources {
		i := slices.IndexFunc(merged, func(other source) bool { return other.name() == s.name() })
		if i < 0 {
			merged = append(merged, s)
			continue
		}
		first := merged[i].ring
		before := first.Changes()
		first.Merge(s.ring)
		if first.Changes() == before { // one of the two still has a master key, so both must be tried
			merged = append(merged, s)
		}
	}
	return merged
}

// Settings returns the most recent cluster.json that was saved with a key ring and matches all the
// backups, and the other settings files beside it. It returns nil if there is none.
func (r *Rings) Settings(backups ...Info) (*layout.Cluster, layout.Files) {
	var best source
	for _, b := range backups {
		for _, s := range r.load(b.Region) {
			if s.cluster == nil || s.cluster.ID != s.ClusterID || !covers(s.cluster, backups) {
				continue
			}
			isOfWriter := func(s source) bool { return s.Writer == b.origin.Writer }
			isBetter := best.cluster == nil || s.savedAfter(best)
			if best.cluster != nil && isOfWriter(s) != isOfWriter(best) { // a copy has settings of its own
				isBetter = isOfWriter(s)
			}
			if isBetter {
				best = s
			}
		}
	}
	files := layout.Files{}
	for _, name := range settingsFiles() {
		if text := best.settings[name]; text != nil && name != clusterFile {
			files[name] = text
		}
	}
	return best.cluster, files
}

// savedAfter reports whether s has a later cluster.json than other. Both must have one.
func (s source) savedAfter(other source) bool {
	return cmp.Or(cmp.Compare(sumOfLives(s.cluster), sumOfLives(other.cluster)), s.Last.Compare(other.Last)) > 0
}

// covers reports whether at least one backup was taken from cluster c, and every backup belongs to
// one of c's Regions.
func covers(c *layout.Cluster, backups []Info) bool {
	return slices.ContainsFunc(backups, func(info Info) bool { return info.ClusterID == c.ID }) &&
		!slices.ContainsFunc(backups, func(info Info) bool { return !BelongsTo(info, c) })
}

// BelongsTo reports whether info is a backup of a Region of c, or of a cluster that c was restored from.
func BelongsTo(info Info, c *layout.Cluster) bool {
	_, ok := c.Region(info.Region)
	return ok && (info.ClusterID == c.ID || slices.Contains(c.RestoredFrom, info.ClusterID))
}

// sumOfLives grows with every recovery, so it orders the versions of a cluster.json.
func sumOfLives(c *layout.Cluster) (sum uint64) {
	for _, r := range c.Regions {
		sum += r.Life
	}
	return sum
}

func withFile(ctx context.Context, file string, read func(io.Reader) error) error {
	in, err := Open(ctx, file)
	if err != nil {
		return err
	}
	defer in.Close()
	return read(in)
}
