package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// LostSuffix is appended, followed by a timestamp, to the name of a node directory that was taken
// out of use.
const LostSuffix = ".lost-"

// Shredder crypto-shreds deleted key material in one Region's key ring copies between backups. The
// zero value checks every copy, which also completes the work of an interrupted process. It writes
// only to directories that have something to shred.
type Shredder struct {
	keystores string            // keystoreDigest when destroyed was computed
	destroyed string            // keyring.Ring.DestroyedDigest of the live ring
	done      map[string]string // by directory, destroyed and the owner IDs at its last update
}

// Poll removes the wrapping keys of deleted key material from the Region's saved key rings (crypto-shredding).
// Those are in the directories that backups copy the ring to, and in the old directories of replaced nodes.
// Poll skips the ones that it has shredded since the Region last destroyed key material. A directory that
// fails does not stop the others, and is tried again by the next call.
func (s *Shredder) Poll(ctx context.Context, m *Manager, cluster *layout.Cluster) error {
	oldNodeDirs, listErr := m.lostDirs()
	if len(oldNodeDirs) == 0 && m.Schedule == nil && !exists(m.Dir.BackupsFile()) { // no key ring was ever saved
		return listErr
	}
	o, err := m.owner() // clusters can share directories, and each may shred only its own rings
	if err != nil {
		return err
	}
	ringDirs, catalogErr := m.ownRingDirs(o)
	errs := []error{catalogErr, listErr}
	if len(ringDirs)+len(oldNodeDirs) == 0 {
		return errors.Join(errs...)
	}
	if err := s.refreshDestroyed(m, cluster); err != nil {
		return err
	}
	// A directory must be shredded again when the set of destroyed keys grows, or the set of writers (o.ids)
	// whose rings count as this cluster's own.
	version := fmt.Sprintf("%s %q %q", s.destroyed, o.ids, o.adoptedIDs)
	errs = append(errs, s.shredDirs(ctx, m, ringDirs, oldNodeDirs, version)...)
	return errors.Join(errs...)
}

// refreshDestroyed updates s.destroyed, the digest of the wrapping keys that the live key ring has destroyed.
// It reopens the ring only if the nodes' files may have changed, because that can require a passphrase
// derivation or a request to a key provider.
func (s *Shredder) refreshDestroyed(m *Manager, cluster *layout.Cluster) error {
	keystores := m.keystoreDigest(cluster) // of the nodes' key ring files; "" if unknown
	if keystores != "" && keystores == s.keystores {
		return nil
	}
	ring, err := m.Region.Ring()
	if err != nil {
		return err
	}
	s.keystores, s.destroyed = keystores, ring.DestroyedDigest()
	return nil
}

// shredDirs crypto-shreds the key rings in each of the given directories, unless s.done shows that it was
// already shredded at this version. It replaces s.done with the directories that are now up to date.
func (s *Shredder) shredDirs(
	ctx context.Context, m *Manager, ringDirs, oldNodeDirs []string, version string,
) (errs []error) {
	liveSnapshot := sync.OnceValues(func() (snapshot, error) { return m.checkedSnapshot(ctx) }) // only if needed
	done := map[string]string{}
	for i, dir := range slices.Concat(ringDirs, oldNodeDirs) {
		if s.done[dir] == version {
			done[dir] = version
			continue
		}
		shred := m.shredRingDir
		if isOldNodeDir := i >= len(ringDirs); isOldNodeDir {
			shred = m.shredLost
		}
		live, err := liveSnapshot()
		if err == nil {
			err = shred(ctx, dir, live)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("shred the key ring in %s: %w", dir, err))
			continue
		}
		done[dir] = version
	}
	s.done = done
	return errs
}

// shredRingDir saves the key ring in a ring directory again, if it has anything to shred.
func (m *Manager) shredRingDir(ctx context.Context, dir string, live snapshot) error {
	outdated, err := m.in(dir).outdated(ctx, dir, live)
	if err != nil || !outdated {
		return err
	}
	use := manifest{Pinned: true}
	if dir == m.scheduledRingDir() {
		use = manifest{Place: m.Schedule.To}
	}
	_, err = m.copyRing(ctx, dir, use)
	return err
}

// outdated reports whether the Region's key ring copies in dir must be saved again, because one of them
// may decrypt key material that the running Region (live) has destroyed. Nothing on disk is modified.
func (m *Manager) outdated(ctx context.Context, dir string, live snapshot) (bool, error) {
	o, err := m.owner()
	if err != nil {
		return false, err
	}
	unlock, err := layout.Dir(filepath.Join(dir, generationsDir)).Lock()
	if err != nil {
		return false, err
	}
	defer unlock()
	copies, stale, err := readCopies(dir)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(stale, func(c ringCopy) bool { return o.mayReplace(c.origin()) }) {
		return true, nil // an interrupted save left an old version or a temporary directory
	}
	d := ringDir{m: m, owner: o, path: dir, copies: copies}
	if copyOfLiveRing, ok := d.current(live.manifest(o.ID)); ok {
		if behind, err := live.hasDestroyedKeysOf(ctx, copyOfLiveRing); err != nil || behind {
			return true, err
		}
	}
	if _, _, outdated := d.outdatedAdoptedTopLevel(ctx); outdated {
		return true, nil
	}
	return m.anyCopyToShred(ctx, o, dir, copies, live)
}

// hasDestroyedKeysOf reports whether the live key ring has destroyed a wrapping key that c, an earlier copy
// of the same ring, may still have.
func (live snapshot) hasDestroyedKeysOf(ctx context.Context, c ringCopy) (bool, error) {
	ring, _, err := openRing(ctx, c.path)
	if err != nil {
		return true, nil // it cannot be checked, but a former passphrase may still open it
	}
	const allKeys = math.MaxUint64 // the two rings share their whole history
	if err := ring.DestroyMissing(live.ring, allKeys); err != nil {
		return true, err
	}
	return ring.Changes() > 0, nil
}

// anyCopyToShred reports whether dir has a key ring that o may shred, and that shredding would change.
// copies are the rings in its "generations" subdirectory. The loose ones, elsewhere in dir, count too.
func (m *Manager) anyCopyToShred(
	ctx context.Context, o owner, dir string, copies []ringCopy, live snapshot,
) (bool, error) {
	for _, c := range slices.Concat(copies, looseCopies(ctx, dir, copies)) {
		unreadable := c.Generation == "" // it has no ring ID
		if c.isLoose() && (unreadable || o.adopted(c.origin()) || slices.ContainsFunc(copies, c.hasFilesOf)) {
			continue // it cannot be shredded, or duplicates a copy that was checked
		}
		r, mayShred, err := m.shredInMemory(ctx, o, c, live)
		if err != nil || (mayShred && r.ring.Changes() > 0) {
			return true, err
		}
	}
	return false, nil
}

// shredInMemory opens a key ring copy and crypto-shreds it in memory. It reports false if the copy does not
// open, or o may not shred it.
func (m *Manager) shredInMemory(ctx context.Context, o owner, c ringCopy, live snapshot) (retainedRing, bool, error) {
	if c.Region != "" && (c.Region != m.Name || !o.mayShred(c.origin())) {
		return retainedRing{}, false, nil // opening the ring could need another cluster's passphrase
	}
	r, ok, err := m.openRetained(ctx, c, live)
	if err != nil || !ok || !o.mayShred(r.origin()) {
		return r, false, err
	}
	if o.adopted(r.origin()) && !o.pruning {
		// The original may have cancelled a deletion that was pending when the data directory was copied.
		copiedAt := o.beginningsAfter(r.Owner)
		ours := func(id materialID) bool {
			return !slices.ContainsFunc(copiedAt, func(at int64) bool { return live.state.wasPending(id, at) })
		}
		return r, true, live.destroyListed(r, ours)
	}
	return r, true, live.destroyIn(r)
}

// keystoreDigest returns a digest that changes whenever a node saves its key ring. It is empty if a
// node is on another machine.
func (m *Manager) keystoreDigest(cluster *layout.Cluster) string {
	region, ok := cluster.Region(m.Name)
	if !ok {
		return ""
	}
	h := sha256.New()
	for _, n := range region.Nodes {
		if n.Remote {
			return ""
		}
		sealed, _ := os.ReadFile(m.Dir.Node(n.Name).Keystore()) // a lost disk counts as empty
		h.Write(sealed)
	}
	return string(h.Sum(nil))
}

// ownRingDirs returns the known ring directories that hold one of the Region's own or adopted copies. That
// excludes directories that were removed or are not mounted, and those with only inherited copies.
func (m *Manager) ownRingDirs(o owner) ([]string, error) {
	catalog, err := Catalog{m.Dir}.Read()
	dirs := slices.DeleteFunc(m.knownRingDirs(catalog), func(dir string) bool {
		copies, _, readErr := readCopies(dir)
		err = errors.Join(err, readErr)
		own := func(c ringCopy) bool { return c.Region == m.Name && o.inRingDir(dir).mayReplace(c.origin()) }
		return !slices.ContainsFunc(copies, own)
	})
	return dirs, err
}

// lostDirs returns the Region's old node directories that still hold a ring.
func (m *Manager) lostDirs() (dirs []string, err error) {
	parent := filepath.Join(string(m.Dir), m.Name)
	entries, err := os.ReadDir(parent)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if dir := filepath.Join(parent, e.Name()); strings.Contains(e.Name(), LostSuffix) && hasRing(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs, err
}

// lostIndexFile returns the file name of the key material index in an old node directory. The index
// may come from another node's state, so the name includes the generation of the key ring that it
// describes.
func lostIndexFile(ring *keyring.Ring) string { return indexFile + "." + ring.Generation() }

// LostFiles returns the files to add to the old node directories of a Region that is being
// recovered: cluster.json from before the recovery and, unless ring is nil, an index of the key
// material in a surviving node's snapshot. A [Shredder] needs them to match the old key rings with
// later ones.
func LostFiles(dir layout.Dir, ring *keyring.Ring, snapshot string) (layout.Files, error) {
	files, err := readFiles(string(dir), clusterFile)
	if err != nil || ring == nil {
		return files, err
	}
	state, err := readInventoryFile(snapshot)
	if err != nil {
		return files, err
	}
	files[lostIndexFile(ring)], err = state.index()
	return files, err
}

// retainedRing is an open key ring copy other than the Region's current one.
type retainedRing struct {
	ringCopy
	ring  *keyring.Ring
	lock  *keyring.Lock
	files layout.Files // saved with the ring
	index []indexEntry // nil if none was saved
}

// openRetained opens a saved key ring, c: a copy made for backups, or the ring in the old directory of a
// replaced node. It reports false if the ring belongs to another Region or, after a warning, if it does not
// open. It also reads the cluster settings and the index of key material that were saved with the ring.
//
// If c lacks its manifest, the file that describes the ring, openRetained reconstructs that with the help of
// live, the running Region's state.
func (m *Manager) openRetained(ctx context.Context, c ringCopy, live snapshot) (r retainedRing, ok bool, err error) {
	r.ringCopy = c
	if r.ring, r.lock, err = openRing(ctx, c.path); err != nil {
		m.Logf("warning: cannot open the key ring in %s, so it may still decrypt deleted keys; "+
			"remove the directory once no backup needs it: %v", c.path, err)
		return r, false, nil
	}
	if r.files, err = readFiles(c.path, append(settingsFiles(), indexFile)...); err != nil {
		return r, false, err
	}
	indexName := indexFile
	if r.files[indexFile] == nil {
		indexName = lostIndexFile(r.ring) // an old node directory uses another name
	}
	if r.index, err = readIndex(c.file(indexName)); err != nil {
		return r, false, err
	}
	// Generation is a ring's ID, so a mismatch means that the manifest is missing or another ring's.
	if c.Generation != r.ring.Generation() {
		r.manifest = reconstructManifest(r, live)
	}
	return r, r.Region == m.Name, nil
}

// reconstructManifest describes r, a key ring that was saved without a valid manifest.
func reconstructManifest(r retainedRing, live snapshot) manifest {
	m := describe(r.ring, parseCluster(r.files), r.Owner)
	m.Pinned = true // never expire it, because nothing records which backups need it
	if m.Life == 0 && m.Generation == live.ring.Generation() {
		// No life (recovery epoch) was saved, but this is a copy of the live ring, so use that ring's.
		m.Life = live.manifest(r.Owner).Life
	}
	return m
}

// lostDir describes an old node directory. It is inside the data directory, so a copy has its own.
func (o owner) lostDir(dir string) ringCopy {
	return ringCopy{path: dir, manifest: manifest{Owner: o.ID}}
}

// shredLost crypto-shreds deleted key material in the key ring of an old node directory. The ring
// itself is never erased, because it may be the only one that decrypts keys that the recovery lost.
func (m *Manager) shredLost(ctx context.Context, dir string, live snapshot) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	r, ok, err := m.openRetained(ctx, o.lostDir(dir), live)
	if err != nil || !ok {
		return err
	}
	if err := live.destroyIn(r); err != nil {
		return err
	}
	shred := change{op: shredRing, path: dir, origin: r.origin(), ring: r.ring, lock: r.lock}
	return unlessNotOwner(m.destroy(ctx, shred))
}

// knownContents returns the key material in r's index, and in the backups from r's life. A ring also decrypts
// the keys that were created after it was saved, and copies from earlier releases have no index.
func (live snapshot) knownContents(r retainedRing) []indexEntry {
	entries := slices.Clone(r.index)
	for _, b := range live.backups {
		if b.clusterID == r.ClusterID && b.region == r.Region && max(b.life, 1) == max(r.Life, 1) {
			for id, leaf := range b.leaves {
				entries = append(entries, indexEntry{ID: id, Leaf: leaf})
			}
		}
	}
	return entries
}

// divergence returns the first leaf at which r may differ from the live key ring.
func (live snapshot) divergence(r retainedRing) uint64 {
	end := divergence(ancestors(r.ring, parseCluster(r.files)), ancestors(live.ring, parseCluster(live.settings)))
	// Copies of a data directory share a generation, and use the later leaves for different key material.
	// The retained log shows what the live Region has used each leaf for, from first on.
	assigned, first := map[uint64]materialID{}, uint64(math.MaxUint64)
	for _, e := range live.state.wrapped {
		assigned[e.Leaf] = e.ID
		first = min(first, e.Leaf)
	}
	for id, leaf := range live.state.leaves { // the records that assigned these may be archived
		assigned[leaf] = id
	}
	for _, e := range live.knownContents(r) {
		id, known := assigned[e.Leaf]
		if e.Leaf >= keyring.FirstLeaf && (known || e.Leaf >= first) && id != e.ID {
			end = min(end, e.Leaf)
		}
	}
	return end
}

// destroyIn crypto-shreds an older key ring in memory: it destroys the wrapping keys of all key
// material that the live Region has destroyed.
func (live snapshot) destroyIn(r retainedRing) error {
	if err := r.ring.DestroyMissing(live.ring, live.divergence(r)); err != nil {
		return err
	}
	return live.destroyListed(r, func(materialID) bool { return true })
}

// destroyListed is destroyIn for only the key material in the ring's own index. That is all that an
// adopted ring may lose: the original may have used any later leaf for a key of its own, and left no trace
// of it in the ring.
func (live snapshot) destroyListed(r retainedRing, include func(materialID) bool) error {
	ring, index := r.ring, r.index
	// The key ring of a node that stopped early may still contain the master key, which makes
	// Destroy a no-op. Once a leaf (position in the key hierarchy) at or above FirstLeaf is in use,
	// the index lists every leaf that depends on the master key, so all other leaves below
	// FirstLeaf can be destroyed.
	var leaves []uint64
	for _, e := range index {
		leaves = append(leaves, e.Leaf)
	}
	if len(leaves) > 0 && slices.Max(leaves) >= keyring.FirstLeaf {
		if err := ring.DestroyExcept(leaves, keyring.FirstLeaf); err != nil {
			return err
		}
	}
	for _, e := range index {
		if !live.state.holds(e.ID) && live.state.destroyed[e.ID] > e.Destroyed && include(e.ID) {
			ring.Destroy(e.Leaf, e.Leaf)
		}
	}
	return nil
}
