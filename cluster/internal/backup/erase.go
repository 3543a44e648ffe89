package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
)

// This file has every operation that deletes or overwrites a backup or a saved key ring; see
// TestOnlyEraseChangesFiles. The caller decides whether it may, and holds the lock of the ring directory.

// deleteBackup deletes a local or s3:// file.
func (m *Manager) deleteBackup(ctx context.Context, file string) error {
	if err := m.step("delete backup"); err != nil {
		return err
	}
	dir, name := objectstore.Split(file)
	place, err := objectstore.Open(ctx, dir)
	if err != nil {
		return err
	}
	return place.Delete(ctx, name)
}

// eraseRings erases key rings in the ring directory dir.
func (m *Manager) eraseRings(dir string, rings ...savedRing) error {
	for _, s := range rings {
		if err := m.eraseRing(dir, s); err != nil {
			return err
		}
	}
	return nil
}

// eraseRing erases a key ring in the ring directory dir. The manifest goes last, so that the next save can
// finish the job after a crash.
func (m *Manager) eraseRing(dir string, s savedRing) error {
	if err := m.step("erase ring"); err != nil {
		return err
	}
	if err := layout.NodeDir(s.path).Ring().Erase(); err != nil || s.path == dir {
		return err
	}
	if err := m.step("remove ring directory"); err != nil {
		return err
	}
	return os.RemoveAll(s.path)
}

// topLevelFiles are the files of a saved ring that also appear at the top level of its directory.
var topLevelFiles = []string{rootFile, keystoreFile, clusterFile}

// topLevelIsFree reports whether the top level of dir has nothing but links to the given rings. It compares each
// file by itself, because a crash can leave a mixture.
func topLevelIsFree(dir string, rings []savedRing) bool {
	for _, name := range topLevelFiles {
		isLink := slices.ContainsFunc(rings, func(s savedRing) bool { return s.sharesFile(dir, name) })
		if exists(filepath.Join(dir, name)) && !isLink {
			return false
		}
	}
	return !isDataDir(dir)
}

// clearTopLevel erases the files at the top level of dir.
func (m *Manager) clearTopLevel(dir string) error {
	if err := m.eraseRing(dir, savedRing{path: dir}); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, clusterFile)); !isMissing(err) {
		return err
	}
	return nil
}

// linkTopLevel replaces the files at the top level of dir with hard links to those of s.
func (m *Manager) linkTopLevel(dir string, s savedRing) error {
	if err := m.clearTopLevel(dir); err != nil {
		return err
	}
	for _, name := range topLevelFiles {
		if err := m.step("link " + name); err != nil {
			return err
		}
		if err := os.Link(s.file(name), filepath.Join(dir, name)); err != nil && !isMissing(err) {
			return err
		}
	}
	return fsync.Dir(dir)
}

// createFiles writes new files to dir. It fails if one exists.
func createFiles(dir string, files layout.Files) error {
	for name, text := range files {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = f.Write(text)
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// ignoredInGit names each secret of a ring directory, because the directory may also hold the user's own files.
const ignoredInGit = "# Meridian's key rings\n/" + rootFile + "\n/" + keystoreFile + "\n/" + clusterFile +
	"\n/" + generationsDir + "/\n"

// ignoreInGit keeps the key rings in dir out of any Git repository. It adds to a .gitignore that exists.
func ignoreInGit(dir string) error {
	const name = ".gitignore"
	if isDataDir(dir) { // it is ignored as a whole
		return nil
	}
	path := filepath.Join(dir, name)
	existing, err := os.ReadFile(path)
	if isMissing(err) {
		return createFiles(dir, layout.Files{name: []byte(ignoredInGit + "/" + name + "\n")})
	}
	if err != nil || bytes.Contains(existing, []byte(ignoredInGit)) {
		return err
	}

	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n" + ignoredInGit)
	return errors.Join(err, f.Close())
}
