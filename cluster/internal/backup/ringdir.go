package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// This file finds and describes saved key rings, and changes nothing.

// File names in a ring directory.
const (
	generationsDir = "generations"
	rootFile       = "root.key"
	keystoreFile   = "keystore"
	clusterFile    = "cluster.json"
	manifestFile   = "manifest.json"
	indexFile      = "materials"
	reliedOnFile   = "relied-on"   // see markReliedOn
	missingFile    = "MISSING.txt" // see Manager.prepareRingDir
)

// manifest describes a saved key ring.
type manifest struct {
	Format    int    `json:"format"`
	ClusterID string `json:"clusterId"`
	// Owner is a random ID of this one ring. Earlier releases stored the owner ID of the data directory here, and
	// so never take such a ring for their own.
	Owner      string `json:"owner,omitempty"`
	Writer     string `json:"writer,omitempty"` // see succession.writer
	Region     string `json:"region"`
	Life       uint64 `json:"life"`
	Generation string `json:"generation"`
	position          // of the state that the ring was saved from
	usage
	// Covering means that no backup relies on the ring for keys that its index does not list. Rings of early releases
	// lack it.
	Covering bool `json:"covering,omitempty"`
}

// usage records which backups may need a saved key ring, and so when it expires.
type usage struct {
	First time.Time `json:"first"`           // when a backup first saved it, or a ring that it replaces
	Last  time.Time `json:"last"`            // when one last did
	Place string    `json:"place,omitempty"` // of the scheduled backups that need it
	// Pinned means that backups without an expiry date may need the ring.
	Pinned bool `json:"pinned,omitempty"`
}

// name is the same for all copies of one generation of a key ring in one life.
func (m manifest) name() string { return fmt.Sprintf("%s.%d.%s", m.Region, m.Life, m.Generation) }

// savedRing is a directory with the files of one key ring.
type savedRing struct {
	manifest // has at most ClusterID if the ring lacks one
	path     string
}

func (s savedRing) file(name string) string { return filepath.Join(s.path, name) }

// readSavedRing describes the key ring in path without opening it. If it has no valid manifest, the cluster.json
// that was saved with it names its cluster.
func readSavedRing(path string) savedRing {
	s := savedRing{path: path}
	text, err := os.ReadFile(s.file(manifestFile))
	if err == nil && json.Unmarshal(text, &s.manifest) == nil && s.Format <= layout.Format {
		if exists(s.file(reliedOnFile)) {
			s.Covering, s.Pinned = false, true
		}
		return s
	}
	s.manifest = manifest{}
	files, _ := readFiles(path, clusterFile)
	if savedWith := parseCluster(files); savedWith != nil {
		s.ClusterID = savedWith.ID
	}
	return s
}

// savedRings lists the key rings in a ring directory. It includes the top level unless that is a link to one of
// the others, and the directories in which earlier releases staged a ring, which may hold its only intact copy.
func savedRings(dir string) (rings []savedRing, err error) {
	entries, err := os.ReadDir(filepath.Join(dir, generationsDir))
	if isMissing(err) {
		err = nil
	}
	paths := []string{filepath.Join(dir, ".new-old"), filepath.Join(dir, ".new")}
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, generationsDir, e.Name()))
	}
	for _, path := range paths {
		if exists(filepath.Join(path, keystoreFile)) || exists(filepath.Join(path, manifestFile)) {
			rings = append(rings, readSavedRing(path))
		}
	}
	linked := slices.ContainsFunc(rings, func(s savedRing) bool { return s.sharesFile(dir, keystoreFile) })
	if exists(filepath.Join(dir, keystoreFile)) && !linked && !isDataDir(dir) {
		rings = append(rings, readSavedRing(dir))
	}
	return rings, err
}

// version identifies the ring by the cluster.json that was saved with it. It returns nil if that is missing.
func (s savedRing) version() *ringVersion {
	files, _ := readFiles(s.path, clusterFile)
	savedWith := parseCluster(files)
	if savedWith == nil {
		return nil
	}
	return new(ownerOf(savedWith, succession{}, s.Region).ringVersion())
}

// sharesFile reports whether the file with the given name in dir is a link to that of s, or a copy of it.
func (s savedRing) sharesFile(dir, name string) bool {
	own, err := os.Stat(s.file(name))
	other, otherErr := os.Stat(filepath.Join(dir, name))
	if err != nil || otherErr != nil || own.Size() != other.Size() {
		return false
	}
	if os.SameFile(own, other) {
		return true
	}
	x, err := os.ReadFile(s.file(name))
	defer clear(x)
	y, otherErr := os.ReadFile(filepath.Join(dir, name))
	defer clear(y)
	return err == nil && otherErr == nil && bytes.Equal(x, y)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// sameFile reports whether two paths or s3:// URLs lead to one file, perhaps through a link or a bind mount.
func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return a == b || (errX == nil && errY == nil && os.SameFile(x, y))
}

// isDataDir reports whether dir is the directory of a cluster or of a node, whose files are in use.
func isDataDir(dir string) bool {
	return exists(layout.NodeDir(dir).NodeFile()) || exists(layout.Dir(dir).SessionKey())
}

// knownRingDirs returns the existing ring directories that the Region has written or was restored from.
func (m *Manager) knownRingDirs(catalog layout.BackupsFile) (dirs []string) {
	places := slices.Concat(catalog.Keyrings[m.Name], []string{m.scheduledRingDir(), catalog.Newest[m.Name].Keyring})
	for _, b := range catalog.Earlier[m.Name] {
		places = append(places, b.Keyring)
	}
	var all []string
	for _, place := range places {
		if place != "" {
			all = append(all, place, filepath.Join(place, m.Name))
		}
	}
	slices.Sort(all)
	for _, dir := range all {
		if hasRing(dir) && !slices.ContainsFunc(dirs, func(other string) bool { return sameFile(dir, other) }) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// openRing opens the key ring in a directory.
func openRing(ctx context.Context, dir string) (*keyring.Ring, error) {
	safe, err := rootlock.OpenSafe(ctx, layout.NodeDir(dir).Ring(), rootlock.SecretsFromEnv())
	if err != nil {
		return nil, err
	}
	return safe.Open()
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
func describe(ring *keyring.Ring, savedWith *layout.Cluster) manifest {
	m := manifest{
		Format:     layout.Format,
		ClusterID:  ring.ClusterID(),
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
