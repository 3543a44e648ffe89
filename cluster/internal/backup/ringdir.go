package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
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
	tempDir        = ".tmp" // followed by "-" and the ID of the cluster that uses it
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
	// Seq and Chain identify the Region's last log record at the time of the copy.
	Seq   uint64 `json:"seq,omitempty"`
	Chain string `json:"chain,omitempty"`
}

func (m manifest) origin() origin {
	return origin{ClusterID: m.ClusterID, Scheduled: m.Place != "" && !m.Pinned, life: m.Life}
}

func (m manifest) name() string { return fmt.Sprintf("%s.%d.%s", m.Region, m.Life, m.Generation) }

// ringCopy is one stored copy of a key ring: a subdirectory of "generations" in the ring directory.
type ringCopy struct {
	manifest // zero if it cannot be read
	path     string
	key      string // the directory's name without its version; empty outside "generations"
	version  int
}

func (c ringCopy) file(name string) string { return filepath.Join(c.path, name) }

// readCopies returns the latest version of each key ring copy in dir, and the older versions and
// temporary directories.
func readCopies(dir string) (copies, stale []ringCopy, err error) {
	entries, err := os.ReadDir(filepath.Join(dir, generationsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		c := ringCopy{path: filepath.Join(dir, generationsDir, e.Name())}
		if layout.ReadFile(c.file(manifestFile), &c.manifest) != nil {
			c.manifest = manifest{}
		}
		if user, ok := strings.CutPrefix(e.Name(), tempDir); ok {
			c.ClusterID = cmp.Or(strings.TrimPrefix(user, "-"), c.ClusterID)
			stale = append(stale, c)
			continue
		}
		suffix := filepath.Ext(e.Name())
		c.key = strings.TrimSuffix(e.Name(), suffix)
		if c.version, err = strconv.Atoi(strings.TrimPrefix(suffix, ".")); err != nil || !e.IsDir() {
			continue // not written by Meridian
		}
		i := slices.IndexFunc(copies, func(other ringCopy) bool { return other.key == c.key })
		if i < 0 {
			copies = append(copies, c)
			continue
		}
		if c.version > copies[i].version {
			c, copies[i] = copies[i], c
		}
		c.ClusterID = cmp.Or(c.ClusterID, copies[i].ClusterID) // its removal may have been interrupted
		stale = append(stale, c)
	}
	return copies, stale, nil
}

func containsGeneration(copies []ringCopy, generation string) bool {
	return generation != "" && slices.ContainsFunc(copies, func(c ringCopy) bool { return c.Generation == generation })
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
	m      *Manager
	path   string
	temp   string // this cluster's temporary directory
	copies []ringCopy
}

// withRingDir locks a directory of key ring copies, cleans up after interrupted runs, and calls
// change.
func (m *Manager) withRingDir(ctx context.Context, path string, change func(*ringDir) error) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	parent := filepath.Join(path, generationsDir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	unlock, err := layout.Dir(parent).Lock()
	if err != nil {
		return err
	}
	defer unlock()
	d := &ringDir{m: m, path: path, temp: filepath.Join(parent, tempDir+"-"+o.clusterID)}
	if err := d.sweep(ctx); err != nil {
		return err
	}
	return change(d)
}

// create runs one operation that only adds files, at which a test may simulate a crash.
func (d *ringDir) create(name string, op func() error) error {
	if err := d.m.step(name); err != nil {
		return err
	}
	return op()
}

// sweep rereads the key ring copies in the directory and erases their outdated versions.
func (d *ringDir) sweep(ctx context.Context) (err error) {
	var stale []ringCopy
	if d.copies, stale, err = readCopies(d.path); err != nil {
		return err
	}
	for _, c := range stale {
		if c.ClusterID == "" {
			c.manifest = identify(ctx, c.path, c.path)
		}
		if err := unlessNotOwner(d.erase(ctx, c)); err != nil {
			return err
		}
	}
	return nil
}

// erase removes the directory of a key ring that is stored elsewhere too, or has expired.
func (d *ringDir) erase(ctx context.Context, c ringCopy) error {
	if err := d.m.destroy(ctx, change{op: eraseRing, path: c.path, origin: c.origin()}); err != nil {
		return err
	}
	return d.m.destroy(ctx, change{op: removeRingDir, path: c.path, origin: c.origin()})
}

func (d *ringDir) find(key string) (ringCopy, bool) {
	i := slices.IndexFunc(d.copies, func(c ringCopy) bool { return c.key == key })
	if i < 0 {
		return ringCopy{}, false
	}
	return d.copies[i], true
}

// commit calls fill to populate the temporary directory, then renames that directory to the next
// version of the key ring copy that key identifies.
func (d *ringDir) commit(ctx context.Context, key string, f origin, fill func() error) error {
	if err := d.create("create temporary directory", func() error { return os.Mkdir(d.temp, 0o700) }); err != nil {
		return err
	}
	if err := fill(); err != nil {
		return err
	}
	if err := syncDir(d.temp); err != nil {
		return err
	}
	parent, op := filepath.Dir(d.temp), addRing
	old, ok := d.find(key)
	if ok {
		op = supersedeRing
	}
	path := filepath.Join(parent, fmt.Sprintf("%s.%d", key, old.version+1))
	if err := d.m.destroy(ctx, change{op: op, source: d.temp, path: path, origin: f}); err != nil {
		return err
	}
	for _, dir := range []string{parent, d.path} {
		if err := syncDir(dir); err != nil {
			return err
		}
	}
	return d.sweep(ctx)
}

// write stores ring and files as the next version of a copy.
func (d *ringDir) write(ctx context.Context, m manifest, ring *keyring.Ring, lock *keyring.Lock, files layout.Files) error {
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return d.commit(ctx, m.name(), m.origin(), func() error {
		safe := layout.NodeDir(d.temp).Ring()
		safe.Lock = lock
		if err := d.create("write ring", func() error { return safe.Create(ring, rand.Reader) }); err != nil {
			return err
		}
		if _, err := safe.Open(); err != nil {
			return fmt.Errorf("cannot open the new key ring copy, so the old one is kept: %w", err)
		}
		files[manifestFile] = append(text, '\n')
		return d.create("write manifest and settings", func() error { return createFiles(d.temp, files) })
	})
}

// snapshot is a Region's key ring together with its state and settings at about the same time.
type snapshot struct {
	ring     *keyring.Ring
	lock     *keyring.Lock
	state    *inventory
	settings layout.Files
}

// manifest describes a copy of the live key ring.
func (live snapshot) manifest() manifest {
	m := describe(live.ring, parseCluster(live.settings))
	m.Life = max(m.Life, live.state.life)
	m.Seq, m.Chain = live.state.seq, live.state.chainAt(live.state.seq)
	return m
}

// store saves the live Region's key ring as its current copy, and crypto-shreds deleted key
// material in its older copies. It reads only use.Last, use.Place and use.Pinned. A zero use.Last
// means that no backup accompanies this copy, so storing it does not postpone its expiry.
func (d *ringDir) store(ctx context.Context, live snapshot, use manifest) error {
	m := live.manifest()
	if old, ok := d.find(m.name()); ok && !live.state.continues(old.Seq, old.Chain) {
		return fmt.Errorf("%s was saved at log record %d, which no responding node of %s has: "+
			"start the missing nodes or, if this data directory is a copy or was rolled back, use another key ring directory",
			old.path, old.Seq, m.Region)
	}
	topLevel := origin{ClusterID: m.ClusterID} // whoever fills an empty top level owns it
	for _, c := range looseCopies(ctx, d.path, d.copies) {
		var err error
		if c.path == d.path { // publish replaces it
			topLevel = c.origin()
			err = d.adopt(ctx, c)
		} else {
			err = d.absorb(ctx, c)
		}
		if err := unlessNotOwner(err); err != nil {
			return err
		}
	}

	at := cmp.Or(use.Last, now())
	m.First, m.Last = at, at
	m.Place, m.Pinned = use.Place, use.Pinned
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
			if !live.state.holds(e.ID) && !live.ring.HasLeaf(e.Leaf) {
				live.state.destroyed[e.ID] = destroyedNow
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
	if err := d.write(ctx, m, live.ring, live.lock, files); err != nil {
		return err
	}
	current, _ := d.find(m.name())
	return unlessNotOwner(d.publish(ctx, current, topLevel))
}

// shred crypto-shreds an older key ring copy, if the Region may: it destroys the wrapping keys of
// all key material that the live Region has destroyed.
func (d *ringDir) shred(ctx context.Context, c ringCopy, live snapshot) error {
	o, err := d.m.owner()
	if err != nil {
		return err
	}
	if c.Region != "" && !o.mayShred(c.origin()) {
		return nil // opening the ring could need another cluster's passphrase
	}
	r, ok, err := d.m.openRetained(ctx, c, live)
	if err != nil || !ok || !o.mayShred(r.origin()) {
		return err
	}
	if err := live.destroyIn(r); err != nil {
		return err
	}
	if r.ring.Changes() == 0 && (r.lock != nil || live.lock == nil) {
		return nil
	}
	if err := d.write(ctx, r.manifest, r.ring, cmp.Or(live.lock, r.lock), r.files); err != nil || r.name() == c.key {
		return err
	}
	return d.erase(ctx, r.ringCopy)
}

// publish hard-links the files of the current key ring copy into the top level of the ring
// directory, in place of those that topLevel describes.
func (d *ringDir) publish(ctx context.Context, c ringCopy, topLevel origin) error {
	text, err := os.ReadFile(c.file(clusterFile))
	if err != nil {
		return err
	}
	if err := d.clearTopLevel(ctx, topLevel, text); err != nil {
		return err
	}
	for _, name := range []string{rootFile, keystoreFile} {
		if err := d.create("link "+name, func() error { return os.Link(c.file(name), filepath.Join(d.path, name)) }); err != nil {
			return err
		}
	}
	return syncDir(d.path)
}

// clearTopLevel erases the key ring at the top level, and replaces or removes its cluster.json.
func (d *ringDir) clearTopLevel(ctx context.Context, f origin, settings []byte) error {
	if err := d.m.destroy(ctx, change{op: eraseRing, path: d.path, origin: f}); err != nil {
		return err
	}
	return d.m.destroy(ctx, change{op: setSettings, path: d.path, origin: f, text: settings})
}

// remove expires a key ring copy. It renames the copy first, so that a crash cannot leave a partial
// one in use.
func (d *ringDir) remove(ctx context.Context, c ringCopy) error {
	if c.ClusterID == "" {
		c.manifest = identify(ctx, c.path, c.path)
	}
	if err := d.m.destroy(ctx, change{op: expireRing, source: c.path, path: d.temp, origin: c.origin()}); err != nil {
		return err
	}
	return d.sweep(ctx)
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
