package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/rootlock"
)

// File names in a directory of key ring copies.
const (
	generationsDir = "generations"
	tempDir        = ".tmp"
	rootFile       = "root.key"
	keystoreFile   = "keystore"
	clusterFile    = "cluster.json"
	manifestFile   = "manifest.json"
	indexFile      = "materials"
)

// manifest describes a key ring copy, and which backups may need it.
type manifest struct {
	Format     int       `json:"format"`
	ClusterID  string    `json:"clusterId"`
	Region     string    `json:"region"`
	Life       uint64    `json:"life"`
	Generation string    `json:"generation"`
	First      time.Time `json:"first"`           // when the generation was first copied
	Last       time.Time `json:"last"`            // when it was last copied from the Region
	Place      string    `json:"place,omitempty"` // of the scheduled backups that need it
	// Pinned means that the key ring copy never expires, because backups that the retention policy
	// does not cover may need it.
	Pinned bool `json:"pinned,omitempty"`
}

func (m manifest) name() string { return fmt.Sprintf("%s.%d.%s", m.Region, m.Life, m.Generation) }

// ringCopy is one stored copy of a key ring: a subdirectory of "generations" in the ring directory.
type ringCopy struct {
	manifest // zero if it cannot be read
	path     string
	key      string // the directory's name without its version
	version  int
}

func (c ringCopy) file(name string) string { return filepath.Join(c.path, name) }

// readCopies returns the latest version of each key ring copy in dir, and the paths of older
// versions and temporary directories.
func readCopies(dir string) (copies []ringCopy, stale []string, err error) {
	entries, err := os.ReadDir(filepath.Join(dir, generationsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		c := ringCopy{path: filepath.Join(dir, generationsDir, e.Name())}
		if e.Name() == tempDir {
			stale = append(stale, c.path)
			continue
		}
		suffix := filepath.Ext(e.Name())
		c.key = strings.TrimSuffix(e.Name(), suffix)
		if c.version, err = strconv.Atoi(strings.TrimPrefix(suffix, ".")); err != nil || !e.IsDir() {
			continue // not written by Meridian
		}
		if layout.ReadFile(c.file(manifestFile), &c.manifest) != nil {
			c.manifest = manifest{}
		}
		i := slices.IndexFunc(copies, func(other ringCopy) bool { return other.key == c.key })
		if i < 0 {
			copies = append(copies, c)
			continue
		}
		if c.version > copies[i].version {
			c, copies[i] = copies[i], c
		}
		stale = append(stale, c.path)
	}
	return copies, stale, nil
}

// openRing opens the key ring in a directory, and also returns the lock that encrypts its root key.
func openRing(ctx context.Context, dir string) (*keyring.Ring, *keyring.Lock, error) {
	safe, err := rootlock.OpenSafe(ctx, layout.NodeDir(dir).Ring(), rootlock.SecretsFromEnv())
	if err != nil {
		return nil, nil, err
	}
	ring, err := safe.Open()
	return ring, safe.Lock, err
}

// settingsFiles are the names of the files that hold a cluster's settings.
func settingsFiles() []string {
	d := layout.Dir("")
	return []string{clusterFile, d.ThrottleFile(), d.AttestationRoots(), d.DialsFile()}
}

// readFiles reads those of the named files that exist in dir.
func readFiles(dir string, names ...string) (layout.Files, error) {
	files := layout.Files{}
	for _, name := range names {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		files[name] = b
	}
	return files, nil
}

// parseCluster parses the cluster.json among files. It returns nil if that file is missing or
// damaged.
func parseCluster(files layout.Files) *layout.Cluster {
	c, err := layout.ParseCluster(files[clusterFile])
	if err != nil {
		return nil
	}
	return c
}

// describe derives a manifest for a key ring that was saved without one.
func describe(ring *keyring.Ring, savedWith *layout.Cluster) manifest {
	m := manifest{Format: layout.Format, ClusterID: ring.ClusterID(), Region: ring.Region(), Generation: ring.Generation()}
	if savedWith != nil && savedWith.ID == m.ClusterID {
		if r, ok := savedWith.Region(m.Region); ok {
			m.Life = max(r.Life, 1)
		}
	}
	return m
}

// ringDir modifies a directory of key ring copies while holding that directory's lock.
type ringDir struct {
	path   string
	copies []ringCopy
	step   func(name string) error
	logf   Logf
}

// withRingDir locks a directory of key ring copies, cleans up after interrupted runs, and calls
// change.
func (m *Manager) withRingDir(path string, change func(*ringDir) error) error {
	if err := os.MkdirAll(filepath.Join(path, generationsDir), 0o700); err != nil {
		return err
	}
	unlock, err := layout.Dir(filepath.Join(path, generationsDir)).Lock()
	if err != nil {
		return err
	}
	defer unlock()
	d := &ringDir{path: path, step: m.step, logf: m.Logf}
	if err := d.sweep(); err != nil {
		return err
	}
	return change(d)
}

// do runs one file operation, at which a test may simulate a crash.
func (d *ringDir) do(name string, op func() error) error {
	if err := d.step(name); err != nil {
		return err
	}
	return op()
}

// sweep rereads the key ring copies in the directory and erases their outdated versions.
func (d *ringDir) sweep() (err error) {
	var stale []string
	if d.copies, stale, err = readCopies(d.path); err != nil {
		return err
	}
	for _, path := range stale {
		if err := d.erase(path); err != nil {
			return err
		}
	}
	return nil
}

func (d *ringDir) erase(path string) error {
	if err := d.do("erase ring copy", layout.NodeDir(path).Ring().Erase); err != nil {
		return err
	}
	return d.do("remove ring directory", func() error { return os.RemoveAll(path) })
}

func (d *ringDir) find(key string) (ringCopy, bool) {
	i := slices.IndexFunc(d.copies, func(c ringCopy) bool { return c.key == key })
	if i < 0 {
		return ringCopy{}, false
	}
	return d.copies[i], true
}

// commit calls fill to populate a temporary directory, then renames that directory to the next
// version of the key ring copy that key identifies.
func (d *ringDir) commit(key string, fill func(temp string) error) error {
	parent := filepath.Join(d.path, generationsDir)
	temp := filepath.Join(parent, tempDir)
	if err := d.do("create temporary directory", func() error { return os.Mkdir(temp, 0o700) }); err != nil {
		return err
	}
	if err := fill(temp); err != nil {
		return err
	}
	if err := syncDir(temp); err != nil {
		return err
	}
	old, _ := d.find(key)
	path := filepath.Join(parent, fmt.Sprintf("%s.%d", key, old.version+1))
	if err := d.do("commit ring copy", func() error { return os.Rename(temp, path) }); err != nil {
		return err
	}
	for _, dir := range []string{parent, d.path} {
		if err := syncDir(dir); err != nil {
			return err
		}
	}
	return d.sweep()
}

// write stores ring and files as the next version of a copy.
func (d *ringDir) write(m manifest, ring *keyring.Ring, lock *keyring.Lock, files layout.Files) error {
	return d.commit(m.name(), func(temp string) error {
		safe := layout.NodeDir(temp).Ring()
		safe.Lock = lock
		if err := d.do("write ring", func() error { return safe.Create(ring, rand.Reader) }); err != nil {
			return err
		}
		if _, err := safe.Open(); err != nil {
			return fmt.Errorf("cannot open the new key ring copy, so the old one is kept: %w", err)
		}
		if err := d.do("write settings", func() error { return layout.Dir(temp).Install(files) }); err != nil {
			return err
		}
		return d.do("write manifest", func() error { return layout.WriteFile(filepath.Join(temp, manifestFile), m, 0o600) })
	})
}

// adopt preserves a ring that an earlier release wrote to dir, before its files are replaced.
func (d *ringDir) adopt(ctx context.Context, dir string) error {
	pair, err := readFiles(dir, rootFile, keystoreFile)
	defer clear(pair[rootFile])
	if err != nil || len(pair) < 2 {
		return err
	}
	for _, c := range d.copies {
		same, err := readFiles(c.path, rootFile, keystoreFile)
		known := bytes.Equal(same[rootFile], pair[rootFile]) && bytes.Equal(same[keystoreFile], pair[keystoreFile])
		clear(same[rootFile])
		if err == nil && known {
			return nil
		}
	}
	files, err := readFiles(d.path, settingsFiles()...)
	if err != nil {
		return err
	}
	ring, lock, err := openRing(ctx, dir)
	if errors.Is(err, keyring.ErrKeystore) || errors.Is(err, keyring.ErrRoot) {
		d.logf("warning: replacing the damaged key ring copy in %s: %v", dir, err)
		return nil
	}
	if err != nil { // it may open with another passphrase or release
		sum := sha256.Sum256(pair[keystoreFile])
		maps.Copy(files, pair)
		return d.commit(fmt.Sprintf("unknown-%x", sum[:8]), func(temp string) error {
			return d.do("write ring", func() error { return layout.Dir(temp).Install(files) })
		})
	}
	m := describe(ring, parseCluster(files))
	if slices.ContainsFunc(d.copies, func(c ringCopy) bool { return c.Generation == m.Generation }) {
		return nil
	}
	m.Pinned = true // nothing records which backups need it
	return d.write(m, ring, lock, files)
}

// snapshot is a Region's key ring together with its state and settings at about the same time.
type snapshot struct {
	ring     *keyring.Ring
	lock     *keyring.Lock
	state    *inventory
	settings layout.Files
}

// store saves the live Region's key ring as the current copy, and crypto-shreds deleted key
// material in the older copies. It reads only use.Last, use.Place and use.Pinned. A zero use.Last
// means that no backup accompanies this copy, so storing it does not postpone its expiry.
func (d *ringDir) store(ctx context.Context, live snapshot, use manifest) error {
	// Earlier releases replaced a key ring copy by way of these two directories. After a crash, the
	// second may hold the only matching root.key and keystore.
	legacy := []string{filepath.Join(d.path, ".new"), filepath.Join(d.path, ".new-old")}
	for _, dir := range []string{d.path, legacy[1]} {
		if err := d.adopt(ctx, dir); err != nil {
			return err
		}
	}
	for _, dir := range legacy {
		if _, err := os.Stat(dir); err == nil {
			if err := d.erase(dir); err != nil {
				return err
			}
		}
	}

	m := describe(live.ring, parseCluster(live.settings))
	m.Life = max(m.Life, live.state.life)
	at := cmp.Or(use.Last, now())
	m.First, m.Last, m.Place, m.Pinned = at, at, use.Place, use.Pinned
	if old, ok := d.find(m.name()); ok {
		m.Last = cmp.Or(use.Last, old.Last)
		m.First, m.Place = old.First, cmp.Or(m.Place, old.Place)
		m.Pinned = m.Pinned || old.Pinned || old.Place != m.Place // retention leaves a former place alone
		// Treat material that has disappeared since the last copy as destroyed, even if its
		// deletion event has been archived. Checking the key ring distinguishes it from material
		// that a lagging node has not stored yet.
		index, err := readIndex(old.file(indexFile))
		if err != nil {
			return err
		}
		for _, e := range index {
			if _, held := live.state.leaves[e.ID]; !held && !live.ring.HasLeaf(e.Leaf) {
				live.state.destroyed[e.ID] = math.MaxInt64
			}
		}
	}
	for _, c := range slices.Clone(d.copies) {
		if c.key != m.name() && (c.Region == m.Region || c.Region == "") {
			if err := d.shred(ctx, c, live); err != nil {
				return err
			}
		}
	}
	files := maps.Clone(live.settings)
	var err error
	if files[indexFile], err = live.state.index(); err != nil {
		return err
	}
	if err := d.write(m, live.ring, live.lock, files); err != nil {
		return err
	}
	current, _ := d.find(m.name())
	return d.publish(current)
}

// shred crypto-shreds an older key ring copy: it destroys the wrapping keys of all key material
// that the live Region has destroyed.
func (d *ringDir) shred(ctx context.Context, c ringCopy, live snapshot) error {
	ring, lock, err := openRing(ctx, c.path)
	if err != nil {
		d.logf("warning: cannot open the retained key ring %s, so it may still decrypt deleted keys; remove it once no backup needs it: %v", c.path, err)
		return nil
	}
	if ring.Region() != live.ring.Region() {
		return nil
	}
	files, err := readFiles(c.path, append(settingsFiles(), indexFile)...)
	if err != nil {
		return err
	}
	if err := live.destroyIn(ring, parseCluster(files), c.file(indexFile)); err != nil {
		return err
	}
	if ring.Changes() == 0 && (lock != nil || live.lock == nil) {
		return nil
	}
	m := c.manifest
	if m.Region == "" {
		m = describe(ring, parseCluster(files))
		m.Pinned = true
	}
	if err := d.write(m, ring, cmp.Or(live.lock, lock), files); err != nil || m.name() == c.key {
		return err
	}
	return d.remove(c)
}

// publish hard-links the files of the current key ring copy into the top level of the ring
// directory.
func (d *ringDir) publish(c ringCopy) error {
	if err := d.do("erase top-level ring", layout.NodeDir(d.path).Ring().Erase); err != nil {
		return err
	}
	err := d.do("write top-level cluster file", func() error {
		text, err := os.ReadFile(c.file(clusterFile))
		if err != nil {
			return err
		}
		return layout.WriteText(filepath.Join(d.path, clusterFile), text, 0o644)
	})
	if err != nil {
		return err
	}
	for _, name := range []string{rootFile, keystoreFile} {
		if err := d.do("link "+name, func() error { return os.Link(c.file(name), filepath.Join(d.path, name)) }); err != nil {
			return err
		}
	}
	return syncDir(d.path)
}

// remove erases a key ring copy. It renames the copy first, so that a crash cannot leave a partial
// one in use.
func (d *ringDir) remove(c ringCopy) error {
	temp := filepath.Join(d.path, generationsDir, tempDir)
	if err := d.do("retire ring copy", func() error { return os.Rename(c.path, temp) }); err != nil {
		return err
	}
	return d.sweep()
}

// expire erases the superseded copies of a Region's key ring that no backup needs any more. place
// is the backup location, where scheduled backups older than cutoff have expired, and oldest is the
// time of the oldest backup left. A missing backup file is not enough to expire a ring: the storage
// may only be unmounted.
func (d *ringDir) expire(region, place string, cutoff, oldest time.Time) error {
	for _, c := range slices.Clone(d.copies) {
		if c.Region != region || c.Pinned || c.Place != place || !c.Last.Before(cutoff) {
			continue
		}
		// Keep this key ring copy while any remaining backup predates the first copy of the ring's
		// next generation.
		superseded := slices.ContainsFunc(d.copies, func(next ringCopy) bool {
			return next.Region == region && next.key != c.key && !next.First.Before(c.Last) && !next.First.After(oldest)
		})
		if !superseded {
			continue
		}
		if err := d.remove(c); err != nil {
			return err
		}
		d.logf("erased the key ring %s: the last backup that needed it has expired", c.path)
	}
	return nil
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
