package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/settings"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/rootlock"
)

// File names in a directory of key ring copies.
const (
	generationsDir = "generations"
	tempDir        = ".tmp" // followed by "-", the ID of the cluster that uses it, and ownerSuffix
	rootFile       = "root.key"
	keystoreFile   = "keystore"
	clusterFile    = "cluster.json"
	manifestFile   = "manifest.json"
	indexFile      = "materials"
	ownerFile      = "owner" // the owner ID of the top level, unless that is empty
)

// manifest describes a key ring copy, and which backups may need it.
type manifest struct {
	Format     int       `json:"format"`
	ClusterID  string    `json:"clusterId"`
	Owner      string    `json:"owner,omitempty"` // see origin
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
	// Write is a random ID of this version, and means that its writer has listed it in its record. Earlier
	// releases drop the field when they change a copy.
	Write string `json:"write,omitempty"`

	digest string // of the file that the manifest was read from
}

func (m manifest) origin() origin {
	return origin{
		ClusterID: m.ClusterID,
		Owner:     m.Owner,
		Scheduled: m.Place != "" && !m.Pinned,
		life:      m.Life,
		manifest:  m.digest,
	}
}

func (m manifest) position() position { return position{Seq: m.Seq, Chain: m.Chain} }

// readManifest returns the zero manifest if the file is missing, damaged or in a later format.
func readManifest(path string) (m manifest) {
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &m) != nil || m.Format > layout.Format {
		return manifest{}
	}
	m.digest = digest(text)
	return m
}

func (m manifest) name() string { return fmt.Sprintf("%s.%d.%s", m.Region, m.Life, m.Generation) }

// ownerSuffix returns what distinguishes an owner's directory names from those of the first owner.
func ownerSuffix(id string) string {
	if id == "" {
		return ""
	}
	return "+" + id
}

// ringCopy is one stored copy of a key ring: a subdirectory of "generations" in the ring directory.
type ringCopy struct {
	manifest // zero if it cannot be read
	path     string
	dirName  string // the directory's name without its version; empty outside "generations"
	version  int
}

// isLoose reports whether c lies outside "generations", as the ring at a directory's top level does.
func (c ringCopy) isLoose() bool { return c.dirName == "" }

func (c ringCopy) file(name string) string { return filepath.Join(c.path, name) }

// readCopies lists the key ring copies in dir's "generations" subdirectory. Each update of a copy writes a new
// version of it. readCopies returns the latest version of each in copies, and the older versions and temporary
// directories in stale.
func readCopies(dir string) (copies, stale []ringCopy, err error) {
	entries, err := os.ReadDir(filepath.Join(dir, generationsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	latestOf := func(c ringCopy) int { // its index in copies, or -1
		return slices.IndexFunc(copies, func(other ringCopy) bool { return other.dirName == c.dirName })
	}
	for _, e := range entries {
		c, ok := readCopy(dir, e)
		if !ok {
			continue // not written by Meridian
		}
		latest := latestOf(c)
		switch {
		case strings.HasPrefix(e.Name(), tempDir):
			stale = append(stale, c)
		case latest < 0:
			copies = append(copies, c)
		case c.version > copies[latest].version:
			stale = append(stale, copies[latest])
			copies[latest] = c
		default:
			stale = append(stale, c)
		}
	}
	// Only its owner may erase an old version, and that is whoever replaced it. The old version's own metadata
	// may name an earlier owner, or be gone after an interrupted removal.
	for i, c := range stale {
		latest := latestOf(c)
		if latest >= 0 && copies[latest].ClusterID != "" {
			stale[i].ClusterID, stale[i].Owner = copies[latest].ClusterID, copies[latest].Owner
		}
	}
	return copies, stale, nil
}

// readCopy describes the key ring copy in e, an entry of dir's "generations" subdirectory, from its manifest
// file and its name. It reports false if e is something else.
//
// A copy's directory is named NAME.VERSION, where NAME may end in +OWNER, and a temporary one
// .tmp[-CLUSTER[+OWNER]]. The owner ID tells apart data directories that share a cluster ID.
func readCopy(dir string, e fs.DirEntry) (ringCopy, bool) {
	c := ringCopy{path: filepath.Join(dir, generationsDir, e.Name())}
	c.manifest = readManifest(c.file(manifestFile))
	if writer, isTemp := strings.CutPrefix(e.Name(), tempDir); isTemp {
		if writer != "" {
			c.ClusterID, c.Owner, _ = strings.Cut(strings.TrimPrefix(writer, "-"), "+")
		}
		return c, true
	}
	suffix := filepath.Ext(e.Name())
	version, err := strconv.Atoi(strings.TrimPrefix(suffix, "."))
	if err != nil || !e.IsDir() {
		return ringCopy{}, false
	}
	c.dirName, c.version = strings.TrimSuffix(e.Name(), suffix), version
	if c.ClusterID == "" { // the manifest is unreadable, so take the owner from the name
		_, c.Owner, _ = strings.Cut(c.dirName, "+")
	}
	return c, true
}

// containsGeneration reports whether one of copies has the generation and the owner of m.
func containsGeneration(copies []ringCopy, m manifest) bool {
	return m.Generation != "" && slices.ContainsFunc(copies, func(c ringCopy) bool {
		return c.Generation == m.Generation && c.Owner == m.Owner
	})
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

// settingsFiles are the names of the files with a cluster's settings that are saved beside a key ring.
func settingsFiles() []string { return append(settings.Restored(), clusterFile, SharesFile) }

// SharesFile is the saved form of a cluster's cross-account key shares: an identity file without
// anything else. The cluster's own identity file is not saved, because it has secrets.
const SharesFile = "shares.yaml"

// liveSettings returns the files to save beside a key ring.
func (m *Manager) liveSettings() (layout.Files, error) {
	files, err := readFiles(string(m.Dir), settingsFiles()...)
	if err != nil {
		return nil, err
	}
	principals, err := layout.Load(m.Dir.IdentityFile(), identity.MaxBytes, nil, identity.Parse)
	if err == nil && len(principals.Shares()) > 0 {
		files[SharesFile], err = identity.WithShares(nil, principals.Shares())
	}
	if err != nil { // the key ring matters more
		delete(files, SharesFile)
		m.Logf("warning: the key shares are not saved with the key ring: %v", err)
	}
	return files, nil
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
func describe(ring *keyring.Ring, savedWith *layout.Cluster, ownerID string) manifest {
	m := manifest{
		Format:     layout.Format,
		ClusterID:  ring.ClusterID(),
		Owner:      ownerID,
		Region:     ring.Region(),
		Generation: ring.Generation(),
	}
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
	owner  owner // when the directory was locked
	path   string
	temp   string // this cluster's temporary directory
	copies []ringCopy
	live   snapshot // read under the lock; zero in a prune, which has its own
}

// withRingDir locks a directory of key ring copies, checks for a twin, cleans up after interrupted runs, and
// calls change.
func (m *Manager) withRingDir(ctx context.Context, path string, change func(*ringDir) error) error {
	m = m.in(path)
	d := &ringDir{m: m, path: path}
	var e *evidence
	var err error
	if !m.pruning { // a prune has checked before it listed its changes
		if e, err = m.collectEvidence(ctx); err != nil {
			return err
		}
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
	if !m.pruning {
		if err := d.check(ctx, e); err != nil {
			return err
		}
	}
	if d.owner, err = m.owner(); err != nil {
		return err
	}
	d.temp = filepath.Join(parent, tempDir+"-"+d.owner.clusterID+ownerSuffix(d.owner.ID))
	if err := d.sweep(ctx); err != nil {
		return err
	}
	return change(d)
}

// check is the compare of the compare-and-swap. It sets d.live.
func (d *ringDir) check(ctx context.Context, e *evidence) (err error) {
	if err := e.readRingDir(d.m, d.path); err != nil { // again, now that it cannot change
		return err
	}
	d.live, err = d.m.check(ctx, e)
	hasNothingToLose := !exists(filepath.Join(d.path, keystoreFile)) &&
		!slices.ContainsFunc(e.rings, func(r seenRing) bool { return r.dir == d.path })
	if errors.Is(err, errUndecided) && hasNothingToLose {
		return nil // a Region without a leader can still save its key ring in a new directory
	}
	return err
}

// in returns a Manager with the authority that m has in a ring directory.
func (m *Manager) in(ringDir string) *Manager {
	next := *m
	next.ringDir = ringDir
	return &next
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
			c.manifest = identify(ctx, c.path, c.path, c.Owner)
		}
		err := d.erase(ctx, c)
		if errors.Is(err, errNotOwner) {
			continue
		}
		if err != nil {
			return err
		}
		if err := d.m.step("forget ring copy"); err != nil {
			return err
		}
		// If this fails, the entry only allows that version to come back.
		_ = d.m.updateRecord(d.owner.clusterID, func(r *record) { r.forget(d.path, c.digest) })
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

func (d *ringDir) find(dirName string) (ringCopy, bool) {
	i := slices.IndexFunc(d.copies, func(c ringCopy) bool { return c.dirName == dirName })
	if i < 0 {
		return ringCopy{}, false
	}
	return d.copies[i], true
}

// newDirName returns the dirName for a copy that the directory does not have yet. It replaces one whose
// manifest is lost, but never another owner's, who may have taken over the name, nor a disowned one.
func (d *ringDir) newDirName(m manifest) string {
	dirName := m.name() + ownerSuffix(m.Owner)
	for {
		c, taken := d.find(dirName)
		if !taken || c.ClusterID == "" || (c.Owner == m.Owner && d.owner.disowned[c.digest] == "") {
			return dirName
		}
		dirName = "_" + dirName
	}
}

// current returns the Region's own copy of the generation that m describes. That is a predecessor's
// only if m's owner has written none.
func (d *ringDir) current(m manifest) (found ringCopy, ok bool) {
	for _, c := range d.copies {
		if c.name() != m.name() || !d.owner.owns(c.origin()) {
			continue
		}
		if c.Owner == m.Owner {
			return c, true
		}
		if !ok || c.Last.After(found.Last) {
			found, ok = c, true
		}
	}
	return found, ok
}

// commit atomically stores the next version of a key ring copy, as the directory dirName.VERSION. It calls
// fill to populate the temporary directory d.temp, and renames that. Once the rename is durable, it erases the
// previous version. writer is who wrote the copy; commit returns errNotOwner if this cluster may not change
// that writer's files.
func (d *ringDir) commit(ctx context.Context, dirName string, writer origin, fill func() error) error {
	if err := d.create("create temporary directory", func() error { return os.Mkdir(d.temp, 0o700) }); err != nil {
		return err
	}
	if err := fill(); err != nil {
		return err
	}
	if err := syncDir(d.temp); err != nil {
		return err
	}
	parent := filepath.Dir(d.temp)   // a subdirectory of d.path
	old, replaces := d.find(dirName) // version 0 if there is none
	path := filepath.Join(parent, fmt.Sprintf("%s.%d", dirName, old.version+1))
	rename := change{op: addRing, source: d.temp, path: path, origin: writer}
	if replaces {
		rename.op = supersedeRing // needs the right to shred the old version
	}
	// The rename dooms the old version, so it goes through destroy, which checks the ownership first.
	if err := d.m.destroy(ctx, rename); err != nil {
		return err
	}
	for _, dir := range []string{parent, d.path} { // parent itself may be new
		if err := syncDir(dir); err != nil {
			return err
		}
	}
	return d.sweep(ctx) // erases the previous version
}

// write stores ring and files as the next version of a copy.
func (d *ringDir) write(
	ctx context.Context, dirName string, m manifest, ring *keyring.Ring, lock *keyring.Lock, files layout.Files,
) error {
	return d.commit(ctx, dirName, m.origin(), func() error {
		safe := layout.NodeDir(d.temp).Ring()
		safe.Lock = lock
		if err := d.create("write ring", func() error { return safe.Create(ring, rand.Reader) }); err != nil {
			return err
		}
		if _, err := safe.Open(); err != nil {
			return fmt.Errorf("cannot open the new key ring copy, so the old one is kept: %w", err)
		}
		if err := d.create("write settings", func() error { return createFiles(d.temp, files) }); err != nil {
			return err
		}
		text, err := d.recordVersion(dirName, m)
		if err != nil {
			return err
		}
		return d.create("write manifest", func() error { return createFiles(d.temp, layout.Files{manifestFile: text}) })
	})
}

// recordVersion lists the copy in d.temp in the record, and returns the text of its manifest. The entry
// precedes the commit, and that of the previous version stays until after it, so the record matches the
// copy wherever a crash strikes.
func (d *ringDir) recordVersion(dirName string, m manifest) ([]byte, error) {
	keys, err := keysDigest(d.temp)
	if err != nil {
		return nil, err
	}
	m.Write = rand.Text()
	text, err := m.text()
	if err != nil {
		return nil, err
	}
	if err := d.m.step("record ring copy"); err != nil {
		return nil, err
	}
	entry := recordedRing{Dir: d.path, Name: dirName, Manifest: digest(text), Keys: keys}
	entry.Disowned = d.owner.disowned[m.digest] // a prune does not make it the Region's own
	err = d.m.updateRecord(d.owner.clusterID, func(r *record) { r.put(entry) })
	if err == nil || entry.Disowned != "" {
		return text, err
	}
	// A full disk must not stop a backup. Like a copy of an earlier release, this one qualifies by its position.
	m.Write = ""
	return m.text()
}

func (m manifest) text() ([]byte, error) {
	text, err := json.MarshalIndent(m, "", "  ")
	return append(text, '\n'), err
}

// publish hard-links the files of the current key ring copy into the top level of the ring
// directory, in place of those that topLevel describes.
func (d *ringDir) publish(ctx context.Context, c ringCopy, topLevel origin) error {
	text, err := os.ReadFile(c.file(clusterFile))
	if err != nil {
		return err
	}
	if err := d.clearTopLevel(ctx, topLevel, text, c.Owner); err != nil {
		return err
	}
	for _, name := range []string{rootFile, keystoreFile} {
		link := func() error { return os.Link(c.file(name), filepath.Join(d.path, name)) }
		if err := d.create("link "+name, link); err != nil {
			return err
		}
	}
	return syncDir(d.path)
}

// clearTopLevel erases the key ring at the top level, and replaces or removes its cluster.json and
// its owner ID.
func (d *ringDir) clearTopLevel(ctx context.Context, f origin, savedWith []byte, ownerID string) error {
	if err := d.m.destroy(ctx, change{op: eraseRing, path: d.path, origin: f}); err != nil {
		return err
	}
	return d.m.destroy(ctx, change{op: setSettings, path: d.path, origin: f, text: savedWith, owner: []byte(ownerID)})
}

// remove expires a key ring copy. It renames the copy first, so that a crash cannot leave a partial
// one in use.
func (d *ringDir) remove(ctx context.Context, c ringCopy) error {
	if c.ClusterID == "" {
		c.manifest = identify(ctx, c.path, c.path, c.Owner)
	}
	if err := d.m.destroy(ctx, change{op: expireRing, source: c.path, path: d.temp, origin: c.origin()}); err != nil {
		return err
	}
	if err := syncDir(filepath.Dir(d.temp)); err != nil { // before the record forgets the copy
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
