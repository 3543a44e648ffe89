package layout

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/identity"
)

// Files maps paths relative to a cluster directory to file contents.
type Files map[string][]byte

// shared returns the paths of the configuration files that every node reads, with cluster.json
// last.
func (d Dir) shared() []string {
	return []string{
		d.SessionKey(),
		d.IdentityFile(),
		d.ThrottleFile(),
		d.AttestationRoots(),
		d.FaultsFile(),
		d.ReplicationFile(),
		d.ClusterFile(),
	}
}

// Shared reads the configuration files shared by all nodes, skipping missing ones. Some contain
// secrets.
func (d Dir) Shared() (Files, error) {
	f := Files{}
	for _, path := range d.shared() {
		limit := maxFile
		if path == d.IdentityFile() {
			limit = identity.MaxBytes
		}
		text, err := readBounded(path, limit)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		f[filepath.Base(path)] = text
	}
	return f, nil
}

// CheckShared checks that f contains cluster.json and only shared configuration files.
func (d Dir) CheckShared(f Files) error {
	shared := d.shared()
	for name := range f {
		if !slices.Contains(shared, filepath.Join(string(d), name)) {
			return fmt.Errorf("%.100q is not a shared configuration file", name)
		}
	}
	if f[filepath.Base(d.ClusterFile())] == nil {
		return errors.New("cluster.json is missing")
	}
	return nil
}

// Digest returns a SHA-256 hash of the file names and contents.
func (f Files) Digest() string {
	text, _ := json.Marshal(f) // cannot fail, and sorts the keys
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// Install writes each file in f atomically with mode 0600, shared configuration files last. It
// deletes shared files that f omits.
func (d Dir) Install(f Files) error {
	shared := d.shared()
	var paths []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("path %.100q is outside the cluster directory", name)
		}
		if path := filepath.Join(string(d), name); !slices.Contains(shared, path) {
			paths = append(paths, path)
		}
	}
	for _, path := range append(paths, shared...) {
		name, _ := filepath.Rel(string(d), path) // cannot fail: path is inside d
		if err := d.syncFile(path, f[name]); err != nil {
			return err
		}
	}
	return nil
}

// syncFile writes text to path unless the file is unchanged. A nil text deletes the file.
func (d Dir) syncFile(path string, text []byte) error {
	have, err := os.ReadFile(path)
	switch {
	case text == nil && errors.Is(err, fs.ErrNotExist), err == nil && text != nil && bytes.Equal(have, text):
		return nil
	case text == nil:
		return os.Remove(path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return WriteText(path, text, 0o600)
}
