package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// This file handles the loose key rings of a ring directory: those outside "generations", which have
// no manifest. One is at the top level. Earlier releases replaced it by way of the directories ".new"
// and ".new-old", which may hold the only intact copy after a crash.

// looseCopies returns the loose key rings in dir, and identifies them. It includes a top level that
// has only part of a ring.
func looseCopies(ctx context.Context, dir string, copies []ringCopy) (loose []ringCopy) {
	if isDataDir(dir) {
		return []ringCopy{{path: dir}} // these files are in use, so they have no owner
	}
	// The top level comes last, because its cluster.json describes all three.
	for _, path := range []string{filepath.Join(dir, ".new-old"), filepath.Join(dir, ".new"), dir} {
		c := ringCopy{path: path}
		if !exists(c.file(rootFile)) && !exists(c.file(keystoreFile)) && !exists(c.file(clusterFile)) {
			continue
		}
		// Comparing the files avoids opening the ring, which can be slow or need a former passphrase.
		linked := func(other ringCopy) bool { return other.ClusterID != "" && c.hasFilesOf(other) }
		if i := slices.IndexFunc(copies, linked); i >= 0 {
			c.manifest = copies[i].manifest
		} else {
			c.manifest = identify(ctx, c.path, dir, topLevelOwner(dir))
		}
		loose = append(loose, c)
	}
	return loose
}

// topLevel returns the key ring at the top level of d, which may be incomplete.
func (d *ringDir) topLevel(ctx context.Context) (ringCopy, bool) {
	for _, c := range looseCopies(ctx, d.path, d.copies) {
		if c.path == d.path {
			return c, true
		}
	}
	return ringCopy{}, false
}

// topLevelOwner returns the owner ID of the loose key rings in dir.
func topLevelOwner(dir string) string {
	id, err := os.ReadFile(filepath.Join(dir, ownerFile))
	if err != nil && !isMissing(err) {
		return "unknown"
	}
	return string(id)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// isDataDir reports whether dir is the directory of a cluster or of a node.
func isDataDir(dir string) bool {
	return exists(layout.NodeDir(dir).NodeFile()) || exists(layout.Dir(dir).SessionKey())
}

// hasFilesOf reports whether two key ring copies are identical, as hard links are.
func (c ringCopy) hasFilesOf(other ringCopy) bool {
	x, _ := readFiles(c.path, rootFile, keystoreFile)
	defer clear(x[rootFile])
	y, _ := readFiles(other.path, rootFile, keystoreFile)
	defer clear(y[rootFile])
	return len(x) == 2 && maps.EqualFunc(x, y, bytes.Equal)
}

// identify derives a manifest for the key ring in dir, which was saved with the cluster.json in
// settingsDir. If the ring does not open, only the IDs are set, and only if that file exists.
func identify(ctx context.Context, dir, settingsDir, ownerID string) manifest {
	files, _ := readFiles(settingsDir, clusterFile)
	savedWith := parseCluster(files)
	if ring, _, err := openRing(ctx, dir); err == nil {
		return describe(ring, savedWith, ownerID)
	}
	if savedWith == nil {
		return manifest{}
	}
	return manifest{ClusterID: savedWith.ID, Owner: ownerID}
}

// adopt saves a loose key ring, c, as a regular copy, so that the loose one can be replaced. A loose ring lies
// outside the "generations" subdirectory, which holds the regular copies. adopt does nothing if the ring is
// incomplete or already has a copy there. It returns errNotOwner if this cluster may not replace the ring.
func (d *ringDir) adopt(ctx context.Context, c ringCopy) error {
	o, err := d.m.owner()
	if err != nil {
		return err
	}
	if !o.mayReplace(c.origin()) || (o.adopted(c.origin()) && !o.pruning) {
		return errNotOwner
	}
	ringFiles, err := readFiles(c.path, rootFile, keystoreFile)
	defer clear(ringFiles[rootFile]) // do not keep the root key in memory
	if err != nil {
		return err
	}
	if complete := len(ringFiles) == 2; !complete { // readFiles omits a missing file
		return nil
	}
	// Look for a copy by the ring's ID (its generation), and else by identical files.
	if containsGeneration(d.copies, c.manifest) || slices.ContainsFunc(d.copies, c.hasFilesOf) {
		return nil
	}
	settings, err := readFiles(d.path, settingsFiles()...) // of the cluster; each copy includes them
	if err != nil {
		return err
	}
	// rootKeyLock encrypts the root key, with a passphrase for example. The copy is protected in the same way.
	ring, rootKeyLock, err := openRing(ctx, c.path)
	if err != nil { // the ring may open with another passphrase or release
		maps.Copy(settings, ringFiles)
		return d.storeUnopened(ctx, c.origin(), settings)
	}
	metadata := describe(ring, parseCluster(settings), c.Owner)
	metadata.Pinned = true // never expire it, because nothing records which backups need it
	return d.write(ctx, d.newDirName(metadata), metadata, ring, rootKeyLock, settings)
}

// storeUnopened stores the files of a key ring that does not open, unchanged. The ring's ID is unknown, so
// the copy is named by a hash of its contents.
func (d *ringDir) storeUnopened(ctx context.Context, writer origin, files layout.Files) error {
	sum := sha256.Sum256(files[keystoreFile])
	return d.commit(ctx, fmt.Sprintf("unknown-%x", sum[:8]), writer, func() error {
		return d.create("write ring", func() error { return createFiles(d.temp, files) })
	})
}

// absorb adopts a loose key ring and then erases it.
func (d *ringDir) absorb(ctx context.Context, c ringCopy) error {
	if err := d.adopt(ctx, c); err != nil {
		return err
	}
	if c.path == d.path {
		return d.clearTopLevel(ctx, c.origin(), nil, "")
	}
	return d.erase(ctx, c)
}
