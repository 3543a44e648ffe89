package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/rootlock"
)

// stagingDir returns the directory in which a Region's new node directories are built before they
// are renamed into place. lockRegion removes any leftovers of a killed command.
func (c *Cluster) stagingDir(region string) string {
	return filepath.Join(string(c.Dir), region, ".new-node")
}

// eraseDir overwrites all key rings under dir and then removes dir. A missing directory is not an
// error.
func eraseDir(dir string) error {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			err = layout.NodeDir(path).Ring().Erase()
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err // unlinking now would leave a key ring on disk that can never be overwritten
	}
	return os.RemoveAll(dir)
}

// stageNodeDir builds a new node's directory in the staging area. It copies the Region's key ring
// from a running node and wraps it under a new root key.
func (c *Cluster) stageNodeDir(n layout.Node) (temp string, err error) {
	region, _ := c.File.Region(layout.RegionOf(n.Name))
	ring, err := c.regionRing(region, n.Name)
	if err != nil {
		return "", err
	}
	lock, err := rootLock(c.File)
	if err != nil {
		return "", err
	}
	temp = c.stagingDir(region.Name)
	if err := os.Mkdir(temp, 0o700); err != nil {
		return "", err
	}
	f := layout.NodeFile{Format: layout.Format, ClusterID: c.File.ID, Region: region.Name, Name: n.Name, ID: n.ID, Joining: true}
	return temp, writeNode(layout.NodeDir(temp), ring, lock, f)
}

// regionRing opens a Region's key ring from any running node other than except, and verifies it
// against the public keys in cluster.json.
func (c *Cluster) regionRing(region *layout.Region, except string) (*keyring.Ring, error) {
	reasons := fmt.Errorf("cannot copy the key ring: no other node of %s is running", region.Name)
	for _, n := range region.Nodes {
		if n.Name == except || !n.Remote && !c.node(n.Name).Lives() {
			continue
		}
		ring, err := c.nodeRing(n)
		if err != nil {
			reasons = fmt.Errorf("key ring of node %s: %w", n.Name, err)
			continue
		}
		public := ring.Public()
		if ring.ClusterID() != c.File.ID || ring.Region() != region.Name || string(public.Signing) != string(region.SigningKey) || public.NKey != region.NKey {
			reasons = fmt.Errorf("the key ring of node %s does not match the public keys of %s in cluster.json", n.Name, region.Name)
			continue
		}
		return ring, nil
	}
	return nil, reasons
}

// nodeRing opens the key ring of one node. A remote node's ring is fetched into memory and never
// written to the local disk.
func (c *Cluster) nodeRing(n layout.Node) (*keyring.Ring, error) {
	if !n.Remote {
		return openRing(c.Dir.Node(n.Name))
	}
	ctx, cancel := context.WithTimeout(context.Background(), changeTimeout)
	defer cancel()
	node, err := control.Connect(c.Program.Network, c.Dir, n.Name)
	if err != nil {
		return nil, err
	}
	files, err := node.Ring(ctx)
	if err != nil {
		return nil, err
	}
	names := layout.NodeDir("").Ring()
	root := files[names.Root]
	defer clear(root)
	return rootlock.ReadRing(ctx, root, files[names.Keystore], rootlock.Given())
}

// writeNode writes the key ring and node.json of a new node to d.
func writeNode(d layout.NodeDir, ring *keyring.Ring, lock *keyring.Lock, f layout.NodeFile) error {
	safe := d.Ring()
	safe.Lock = lock
	if err := safe.Create(ring, rand.Reader); err != nil {
		return fmt.Errorf("node %s: %w", f.Name, err)
	}
	if err := layout.WriteNode(d, f); err != nil {
		return fmt.Errorf("node %s: %w", f.Name, err)
	}
	return nil
}

// retireNodeDir erases a node's key ring and moves its directory aside. A stale ring would keep
// decrypting keys that the Region deletes later, which defeats crypto-shredding.
func (c *Cluster) retireNodeDir(name, suffix string) (aside string, err error) {
	erased := c.Dir.Node(name).Ring().Erase()
	aside, err = moveAside(string(c.Dir.Node(name)), suffix, time.Now())
	switch {
	case err != nil || aside == "":
		return "", err
	case erased != nil:
		c.Note("moved the old node directory to %s, but could not erase its key ring; delete the directory, or it will keep decrypting deleted keys: %v", aside, erased)
	default:
		c.Note("moved the old node directory to %s and erased its key ring; delete it when you no longer need it", aside)
	}
	return aside, nil
}

// asideStamp is the timestamp format in the names of directories that were moved aside.
const asideStamp = "20060102T150405.000Z"

// asidePrefix starts the name of the subdirectory in which a remote machine keeps the files of a
// node that has left the cluster.
const asidePrefix = ".lost-"

// Suffixes for node directories that were moved aside. A timestamp follows the suffix.
const (
	lostSuffix    = backup.LostSuffix
	removedSuffix = ".removed-"
)

// moveAside archives a node's audit log and renames its directory with suffix and a timestamp. It
// returns the new path, or "" if the directory did not exist.
func moveAside(dir, suffix string, at time.Time) (lost string, err error) {
	if err := archiveAuditLog(dir, at); err != nil {
		return "", err
	}
	lost = dir + suffix + at.UTC().Format(asideStamp)
	err = os.Rename(dir, lost)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return lost, err
}
