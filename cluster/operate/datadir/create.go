package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/region/layout"
)

// stagingPrefix starts the name of Create's temporary directory, which a killed command
// leaves behind.
const stagingPrefix = ".meridian-new-"

// The name and text of the file that keeps a data directory out of Git.
const (
	ignoreFile = ".gitignore"
	ignoreAll  = "# This directory holds root keys. Never commit it.\n*\n"
)

// ErrExists means that the directory already holds a cluster, possibly created concurrently.
var ErrExists = errors.New("the directory already holds a cluster")

// Create populates the data directory d with everything that fill writes, or with
// nothing. An existing empty directory is filled in place, because it may be a mount point or a
// shell's working directory. A concurrent caller blocks and then gets ErrExists.
//
// Create first rolls back any earlier call that was killed. beforeStep, if not nil, is called before
// each rename into d, so that tests can simulate a crash.
func Create(d layout.Dir, fill func(layout.Dir) error, beforeStep func(name string) error) (err error) {
	if err := fsync.MkdirAll(filepath.Dir(string(d)), 0o755); err != nil {
		return err
	}
	err = os.Mkdir(string(d), 0o700)
	created := err == nil
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: let user %d write there, or choose a writable directory with --data", err, os.Getuid())
	}
	if target, err := os.Readlink(string(d)); err == nil && !Exists(string(d)) {
		return fmt.Errorf("%s is a symbolic link to %s, which does not exist: "+
			"create or mount that directory", d, target)
	}
	if created {
		_ = fsync.Dir(filepath.Dir(string(d))) // the user may have no permission to read it
	}
	unlock, err := d.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	defer func() {
		if err != nil && created {
			_ = os.Remove(string(d)) // succeeds only if the directory is empty
		}
	}()
	if Exists(d.ClusterFile()) {
		return ErrExists
	}
	if err := rollBackAll(d); err != nil {
		return err
	}
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !isLeftover(d, e.Name()) {
			return fmt.Errorf("%w: %s is not empty and holds no cluster: move %q out of it, "+
				"or choose another directory with --data; nothing was changed", client.ErrUsage, d, e.Name())
		}
	}
	// Let fill write to a staging directory inside d, and then move its entries into place.
	temp, err := os.MkdirTemp(string(d), stagingPrefix+"*")
	if err != nil {
		return err
	}
	s := staging{target: d, dir: temp}
	// rollBack deletes the staging directory, and undoes the install only if it did not finish. If rollBack
	// fails, the next call retries it.
	defer s.rollBack()
	if fileerr.IgnoresModes(temp) {
		return fmt.Errorf("%s: %w; %s", d, fileerr.ErrNoModes, fileerr.Advice(fileerr.ErrNoModes))
	}
	if err := os.Mkdir(string(s.contents()), 0o700); err != nil {
		return err
	}
	if err := fill(s.contents()); err != nil {
		return err
	}
	if err := IgnoreInGit(s.contents()); err != nil {
		return err
	}
	return s.install(beforeStep)
}

// isLeftover reports whether d counts as empty despite an entry: a placeholder, the set-aside files of a node that
// left a cluster, or Create's own ignoreFile, which survives `rm -rf .meridian/*`.
func isLeftover(d layout.Dir, name string) bool {
	path := filepath.Join(string(d), name)
	return isPlaceholder(name) || strings.HasPrefix(name, asidePrefix) || isOwnIgnoreFile(path)
}

// IgnoreInGit keeps d out of any Git repository that it is in, unless it has a .gitignore already.
func IgnoreInGit(d layout.Dir) error {
	path := filepath.Join(string(d), ignoreFile)
	if Exists(path) {
		return nil
	}
	return layout.WriteText(path, []byte(ignoreAll), 0o644)
}

// isOwnIgnoreFile reports whether path is the file of [IgnoreInGit], without changes by the user.
func isOwnIgnoreFile(path string) bool {
	if filepath.Base(path) != ignoreFile {
		return false
	}
	text, err := os.ReadFile(path)
	return err == nil && string(text) == ignoreAll
}

// RollBack undoes any Create that was killed before it committed, and erases its temporary files.
// A missing directory is not an error.
func RollBack(d layout.Dir) error {
	if !Exists(string(d)) {
		return nil
	}
	unlock, err := d.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	return rollBackAll(d)
}

// rollBackAll is RollBack for a caller that holds the directory lock.
func rollBackAll(d layout.Dir) error {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), stagingPrefix) {
			if err := (staging{target: d, dir: filepath.Join(string(d), e.Name())}).rollBack(); err != nil {
				return err
			}
		}
	}
	return nil
}

// staging is the temporary directory of one Create call.
type staging struct {
	target layout.Dir
	dir    string
}

// contents returns the staging subdirectory whose entries install moves to the target directory.
func (s staging) contents() layout.Dir { return layout.Dir(filepath.Join(s.dir, "cluster")) }

// undoLog returns the path of the file that lists the staged entries, one name per line. It is
// written before install moves the first entry.
func (s staging) undoLog() string { return filepath.Join(s.dir, "undo.log") }

// install moves the entries of the staging directory into the target data directory. Renaming cluster.json
// comes last and is the commit point. install first lists the other entries in an undo log, so that it can be
// rolled back if it is interrupted. Tests pass beforeStep to simulate a crash before a rename.
func (s staging) install(beforeStep func(name string) error) error {
	entries, err := os.ReadDir(string(s.contents()))
	if err != nil {
		return err
	}
	commit := filepath.Base(s.target.ClusterFile())
	var names []string
	for _, e := range entries {
		if e.Name() != commit {
			names = append(names, e.Name())
		}
	}
	if err := layout.WriteText(s.undoLog(), []byte(strings.Join(names, "\n")), 0o600); err != nil {
		return err
	}
	for _, name := range append(names, commit) {
		if beforeStep != nil {
			if err := beforeStep("install " + name); err != nil {
				return err
			}
		}
		staged := filepath.Join(string(s.contents()), name)
		if err := os.Rename(staged, filepath.Join(string(s.target), name)); err != nil {
			return err
		}
	}
	return fsync.Dir(string(s.target))
}

// rollBack moves the entries of an uncommitted install back and erases the staging directory. After
// the commit it leaves the target alone, even if the target has since lost its cluster.json.
func (s staging) rollBack() error {
	if Exists(s.undoLog()) && Exists(s.contents().ClusterFile()) && !Exists(s.target.ClusterFile()) {
		names, err := os.ReadFile(s.undoLog())
		if err != nil {
			return err
		}
		for name := range strings.SplitSeq(string(names), "\n") {
			staged := filepath.Join(string(s.contents()), name)
			if Exists(staged) { // not installed, so a target entry with this name is not ours
				continue
			}
			err := os.Rename(filepath.Join(string(s.target), name), staged)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		// Remove the undo log first. Otherwise, after an interrupted Erase, the staged entries that
		// it had deleted would appear to have been moved to the target.
		if err := os.Remove(s.undoLog()); err != nil {
			return err
		}
	}
	return Erase(s.dir)
}

// Exists reports whether path names an accessible file or directory.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
