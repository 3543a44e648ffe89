package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage"
)

// errNotOwner reports a change that the ownership rule forbids.
var errNotOwner = errors.New("no record shows that this cluster wrote it")

// origin is the record of who wrote a backup or a key ring copy. The zero value means unknown.
type origin struct {
	ClusterID string `json:"clusterId"`
	Scheduled bool   `json:"scheduled,omitempty"` // written by the schedule, or needed only by its backups
	life      uint64 // of a key ring copy; 0 if unknown
}

// owner decides which files a Region may change.
type owner struct {
	clusterID      string
	ancestors      []string // IDs of the clusters that this one was restored from
	shredsFromLife uint64
	pruning        bool // the operator has confirmed a prune, which extends to the ancestors' files
}

func ownerOf(c *layout.Cluster, region string) owner {
	o := owner{clusterID: c.ID, ancestors: c.RestoredFrom}
	if r, ok := c.Region(region); ok {
		o.shredsFromLife = shredsFromLife(*r)
	}
	return o
}

// owner reads cluster.json again, because a recovery may have changed it since the Manager was
// created.
func (m *Manager) owner() (owner, error) {
	c, err := layout.ReadCluster(m.Dir)
	if err != nil {
		return owner{}, err
	}
	o := ownerOf(c, m.Name)
	o.pruning = m.pruning
	return o, nil
}

// related reports whether this cluster or one of its ancestors wrote a file.
func (o owner) related(f origin) bool {
	return f.ClusterID == o.clusterID || slices.Contains(o.ancestors, f.ClusterID)
}

// mayReplace reports whether a file may be overwritten or removed once its contents are safe
// elsewhere, or useless.
func (o owner) mayReplace(f origin) bool {
	if o.pruning {
		return o.related(f)
	}
	return f.ClusterID == o.clusterID
}

// mayExpire reports whether a file may be removed because of its age.
func (o owner) mayExpire(f origin) bool {
	return o.mayReplace(f) && (f.Scheduled || o.pruning)
}

// mayShred reports whether a key ring copy may lose the wrapping keys of deleted key material.
func (o owner) mayShred(f origin) bool {
	return o.mayReplace(f) && (max(f.life, 1) >= o.shredsFromLife || o.pruning)
}

// shredsFromLife returns the earliest life whose key ring copies a Region shreds automatically.
func shredsFromLife(r layout.Region) uint64 {
	if r.ShredsFromLife == 0 {
		return max(r.Life, 1)
	}
	return r.ShredsFromLife
}

// ShredsFromLife returns the value of [layout.Region.ShredsFromLife] after the Region before is
// recovered from r, whose snapshot is in the given file.
//
// A recovery can lose the end of the log, which may have cancelled a deletion, extended the expiry of
// imported material or imported it again. The Region would then destroy a key that is live in a later
// backup. If the snapshot has such a destruction scheduled, the Region therefore gives up the earlier
// lives' copies.
//
// It also does if it was recovered with the key ring of another life, because the same leaf can then
// stand for different keys.
func (r Restored) ShredsFromLife(before layout.Region, snapshot string) (uint64, error) {
	state, err := readInventoryFile(snapshot)
	if err != nil || state.destructionScheduled || r.ringOfOtherLife {
		return 0, err
	}
	return shredsFromLife(before), nil
}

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
	text   []byte        // for setSettings; nil removes the file
}

// destroy carries out a change, or returns errNotOwner. No other function deletes, overwrites or
// shreds a backup or a saved key ring; TestOnlyDestroyChangesFiles enforces that.
func (m *Manager) destroy(ctx context.Context, c change) error {
	o, err := m.owner()
	if err != nil {
		return err
	}
	allowed := o.mayReplace
	switch c.op {
	case expireBackup, expireRing:
		allowed = o.mayExpire
	case supersedeRing, shredRing:
		allowed = o.mayShred
	}
	if !allowed(c.origin) {
		return fmt.Errorf("%s %s: %w", c.op, c.path, errNotOwner)
	}
	if err := m.step(string(c.op)); err != nil {
		return err
	}

	safe := layout.NodeDir(c.path).Ring()
	switch c.op {
	case expireBackup, discardBackup:
		dir, name := storage.Split(c.path)
		place, err := storage.Open(ctx, dir)
		if err != nil {
			return err
		}
		return place.Delete(ctx, name)
	case addRing, supersedeRing, expireRing:
		return os.Rename(c.source, c.path)
	case eraseRing:
		return safe.Erase()
	case removeRingDir:
		return os.RemoveAll(c.path)
	case shredRing:
		safe.Lock = c.lock
		if err := safe.Sweep(); err != nil || c.ring.Changes() == 0 {
			return err
		}
		return safe.Save(c.ring, rand.Reader)
	case setSettings:
		path := filepath.Join(c.path, clusterFile)
		if c.text != nil {
			return layout.WriteText(path, c.text, 0o644)
		}
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	panic("unknown operation " + c.op)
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
