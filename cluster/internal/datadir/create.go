package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/layout"
)

// stagingPrefix starts the name of Create's temporary directory, which a killed command
// leaves behind.
const stagingPrefix = ".meridian-new-"

// ErrExists means that the directory already holds a cluster, possibly created concurrently.
var ErrExists = errors.New("the directory already holds a cluster")

// Create populates the data directory d with everything that fill writes, or with
// nothing. An existing empty directory is filled in place, because it may be a mount point or a
// shell's working directory. A concurrent caller blocks and then gets ErrExists.
func Create(d layout.Dir, fill func(layout.Dir) error) (err error) {
	if err := os.MkdirAll(filepath.Dir(string(d)), 0o755); err != nil {
		return err
	}
	err = os.Mkdir(string(d), 0o700)
	created := err == nil
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w: choose a writable directory with --data", err)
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
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), asidePrefix) {
			continue
		}
		if !strings.HasPrefix(e.Name(), stagingPrefix) {
			return fmt.Errorf("%w: %s is not empty and holds no cluster: empty it, or choose another directory with --data; nothing was changed", client.ErrUsage, d)
		}
		if err := Erase(filepath.Join(string(d), e.Name())); err != nil {
			return err
		}
	}
	temp, err := os.MkdirTemp(string(d), stagingPrefix+"*")
	if err != nil {
		return err
	}
	defer Erase(temp)
	staged := layout.Dir(filepath.Join(temp, "cluster"))
	if err := os.Mkdir(string(staged), 0o700); err != nil {
		return err
	}
	if err := fill(staged); err != nil {
		return err
	}
	if entries, err = os.ReadDir(string(staged)); err != nil {
		return err
	}
	for _, e := range entries {
		if path := filepath.Join(string(staged), e.Name()); path != staged.ClusterFile() {
			if err := os.Rename(path, filepath.Join(string(d), e.Name())); err != nil {
				return err
			}
		}
	}
	return os.Rename(staged.ClusterFile(), d.ClusterFile()) // commit point: cluster.json marks the directory as a cluster
}

// Exists reports whether path names an accessible file or directory.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
