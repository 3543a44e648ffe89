package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
)

// operation is a way to delete, overwrite or shred a file. Its value names the step for BeforeStep.
type operation string

const (
	expireBackup  operation = "expire backup"
	discardBackup operation = "discard failed backup"
	addRing       operation = "add ring copy"       // rename source to path, the copy's first version
	supersedeRing operation = "supersede ring copy" // rename source to path, the copy's next version
	expireRing    operation = "expire ring copy"    // rename source to path, where it is erased later
	eraseRing     operation = "erase ring"          // in the directory path
	removeRingDir operation = "remove ring directory"
	shredRing     operation = "shred ring in place" // save ring in the directory path
	setSettings   operation = "replace top-level cluster file"
)

// change is one destructive file operation.
type change struct {
	op     operation
	path   string
	origin origin // of what is destroyed
	source string
	ring   *keyring.Ring // for shredRing
	lock   *keyring.Lock // for shredRing
	text   []byte        // for setSettings: cluster.json, or nil to remove it
	owner  []byte        // for setSettings: the same for ownerFile
}

// destroy carries out one destructive file operation. Clusters can share backup storage, so it first
// checks from c.origin, the record of who wrote the file, that this cluster may do so, and otherwise
// returns errNotOwner. No other function deletes, overwrites or shreds a backup or a saved key ring;
// TestOnlyDestroyChangesFiles enforces that.
func (m *Manager) destroy(ctx context.Context, c change) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	if !o.permits(c) {
		return fmt.Errorf("%s %s: %w", c.op, c.path, errNotOwner)
	}
	if err := m.step(string(c.op)); err != nil { // tests simulate a crash here
		return err
	}

	ringFiles := layout.NodeDir(c.path).Ring() // for the operations in which c.path is a key ring's directory
	switch c.op {
	case expireBackup, discardBackup:
		dir, name := storage.Split(c.path)
		place, err := storage.Open(ctx, dir)
		if err != nil {
			return err
		}
		return place.Delete(ctx, name)
	case addRing, supersedeRing, expireRing: // commit a key ring copy, or move it aside to be erased
		return os.Rename(c.source, c.path)
	case eraseRing:
		return ringFiles.Erase()
	case removeRingDir:
		return os.RemoveAll(c.path)
	case shredRing: // overwrite a saved key ring with c.ring, in which the caller has destroyed wrapping keys
		ringFiles.Lock = c.lock // keeps its root key encrypted as before
		// Erase the temporary files of an interrupted save, which may hold those keys too.
		if err := ringFiles.Sweep(); err != nil {
			return err
		}
		if c.ring.Changes() == 0 {
			return nil
		}
		return ringFiles.Save(c.ring, rand.Reader)
	case setSettings: // replace the two files that say who wrote a ring; empty contents remove one
		for name, text := range map[string][]byte{clusterFile: c.text, ownerFile: c.owner} {
			var err error
			if path := filepath.Join(c.path, name); len(text) > 0 {
				err = layout.WriteText(path, text, 0o644)
			} else {
				err = os.Remove(path)
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	}
	panic("unknown operation " + c.op)
}

// permits reports whether the Region may make the change c to a file, given who wrote that file. Expiry and
// shredding have stricter rules than the other operations.
func (o owner) permits(c change) bool {
	switch c.op {
	case expireBackup:
		return o.ofBackups().mayExpire(c.origin) // includes what it wrote there under former owner IDs
	case expireRing:
		return o.mayExpire(c.origin)
	case supersedeRing, shredRing:
		return o.mayShred(c.origin)
	default:
		return o.mayReplace(c.origin)
	}
}

// unlessNotOwner returns nil for errNotOwner, for callers that leave such files alone.
func unlessNotOwner(err error) error {
	if errors.Is(err, errNotOwner) {
		return nil
	}
	return err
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
