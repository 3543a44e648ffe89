package operate_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// The backup search reads backups and key rings with the helpers in this file, so that its verdict
// does not depend on the code under test.

// regionKey identifies a single-Region key, or one Region's member of a multi-Region key.
type regionKey struct{ region, id string }

// wrappedMaterial is the material of a symmetric key as a backup stores it.
type wrappedMaterial struct {
	key     regionKey
	binding keyring.Binding
	leaf    uint64
	wrapped []byte
}

// readBackup parses a backup file and returns the key material in it.
func readBackup(file string) (statedb.Meta, []wrappedMaterial, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return statedb.Meta{}, nil, err
	}
	var state rows.Memory
	header, _, err := statedb.Inspect(bytes.NewReader(data), func(key, value []byte) {
		state.Put(bytes.Clone(key), bytes.Clone(value))
	})
	meta := header.Meta
	if err != nil {
		return meta, nil, err
	}
	place := keyengine.Place{Partition: arn.PartitionOf(meta.Region), Region: meta.Region}
	view := keyengine.NewView(&state, place)
	var materials []wrappedMaterial
	for ref, id := range view.Materials() {
		if leaf, wrapped, ok := view.Secret(id); ok {
			materials = append(materials, wrappedMaterial{
				key:     regionKey{meta.Region, ref.KeyID},
				binding: keyring.Binding{Partition: place.Partition, Account: ref.Account, KeyID: ref.KeyID, ID: id, Spec: "SYMMETRIC_DEFAULT"},
				leaf:    leaf,
				wrapped: wrapped,
			})
		}
	}
	return meta, materials, nil
}

// readSealedKeys returns the encrypted wrapping keys in a backup, or nil if it is not sealed.
func readSealedKeys(t *testing.T, file string) []byte {
	data, err := os.ReadFile(file)
	must(t, err)
	_, keys, err := statedb.Inspect(bytes.NewReader(data), nil)
	must(t, err)
	return keys
}

// ringCopy is a key ring found on disk.
type ringCopy struct {
	*keyring.Ring
	path string
}

func (r ringCopy) unwraps(m wrappedMaterial) bool {
	material, err := r.Unwrap(m.leaf, m.binding, m.wrapped)
	if err == nil {
		material.Destroy()
	}
	return err == nil
}

// findRings opens every key ring below dir, including temporary files and staging directories.
func findRings(t *testing.T, dir string) (rings []ringCopy) {
	t.Helper()
	names := layout.NodeDir("").Ring()
	var roots, keystores []string
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || !e.Type().IsRegular():
		case strings.HasPrefix(e.Name(), names.Root):
			roots = append(roots, path)
		case strings.HasPrefix(e.Name(), names.Keystore):
			keystores = append(keystores, path)
		}
		return err
	}))
	for _, path := range keystores {
		// The matching root key is normally in the same directory, but a crash may separate the two.
		sibling := filepath.Join(filepath.Dir(path), names.Root)
		for _, root := range slices.Concat([]string{sibling}, roots) {
			if ring, err := (keyring.Store{Root: root, Keystore: path}).Open(); err == nil {
				rings = append(rings, ringCopy{ring, path})
				break
			}
		}
	}
	return rings
}

// diskImage is a copy of some files and directory trees. Writing it back after an operation has
// finished leaves the files as if the process had been killed when the image was taken. Unlike an
// injected error or a panic, this gives deferred cleanup no effect.
type diskImage struct {
	roots   []string
	entries []imageEntry // parents first
}

type imageEntry struct {
	path string
	info fs.FileInfo
	link string // an earlier entry that is a hard link to the same file, if any
	data []byte // the contents of a file, or the target of a symbolic link
}

func takeImage(t *testing.T, roots ...string) *diskImage {
	t.Helper()
	image := &diskImage{roots: roots}
	for _, root := range roots {
		err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			e := imageEntry{path: path, info: info}
			switch {
			case info.Mode().IsRegular():
				e.data, err = os.ReadFile(path)
				if i := slices.IndexFunc(image.entries, func(e imageEntry) bool { return os.SameFile(e.info, info) }); i >= 0 {
					e.link = image.entries[i].path
				}
			case info.Mode()&fs.ModeSymlink != 0:
				var target string
				target, err = os.Readlink(path)
				e.data = []byte(target)
			}
			image.entries = append(image.entries, e)
			return err
		})
		if !errors.Is(err, fs.ErrNotExist) {
			must(t, err)
		}
	}
	return image
}

func (image *diskImage) writeBack(t *testing.T) {
	t.Helper()
	for _, root := range image.roots {
		must(t, os.RemoveAll(root))
	}
	for _, e := range image.entries {
		switch mode := e.info.Mode(); {
		case e.link != "":
			must(t, os.Link(e.link, e.path))
		case mode.IsDir():
			must(t, os.Mkdir(e.path, mode.Perm()))
		case mode.IsRegular():
			must(t, os.WriteFile(e.path, e.data, mode.Perm()))
		default:
			must(t, os.Symlink(string(e.data), e.path))
		}
	}
}
