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

// The folders of nodes: how a new one is made, and an old one put aside.

// draft is where commands make the folders of a Region's nodes, before they put them into their places. claimRegion removes what a killed command left.
func (c *Cluster) draft(region string) string {
	return filepath.Join(string(c.Dir), region, ".new-node")
}

// discard removes a folder, if it is there, and overwrites the key rings below it.
func discard(folder string) error {
	err := filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			err = layout.NodeDir(path).Ring().Erase()
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err // a key ring that is unlinked now can never be overwritten
	}
	return os.RemoveAll(folder)
}

// makeFolder makes the folder of a new node beside its place: a new root key, and under it the Region's key ring, which a node that runs gives.
func (c *Cluster) makeFolder(n layout.Node) (temp string, err error) {
	region, _ := c.File.Region(layout.RegionOf(n.Name))
	ring, err := c.ring(region, n.Name)
	if err != nil {
		return "", err
	}
	lock, err := rootLock(c.File)
	if err != nil {
		return "", err
	}
	temp = c.draft(region.Name)
	if err := os.Mkdir(temp, 0o700); err != nil {
		return "", err
	}
	f := layout.NodeFile{Format: layout.Format, ClusterID: c.File.ID, Region: region.Name, Name: n.Name, ID: n.ID, Joining: true}
	return temp, writeNode(layout.NodeDir(temp), ring, lock, f)
}

// ring opens the key ring of a node of a Region that runs, but for one. It must be the Region's by the keys that cluster.json names.
func (c *Cluster) ring(region *layout.Region, but string) (*keyring.Ring, error) {
	reasons := fmt.Errorf("no other node of %s runs: its key ring cannot be had", region.Name)
	for _, n := range region.Nodes {
		if n.Name == but || !n.Remote && !c.node(n.Name).Lives() {
			continue
		}
		ring, err := c.ringOf(n)
		if err != nil {
			reasons = fmt.Errorf("key ring of node %s: %w", n.Name, err)
			continue
		}
		public := ring.Public()
		if ring.ClusterID() != c.File.ID || ring.Region() != region.Name || string(public.Signing) != string(region.SigningKey) || public.NKey != region.NKey {
			reasons = fmt.Errorf("key ring of node %s is not that of %s in cluster.json", n.Name, region.Name)
			continue
		}
		return ring, nil
	}
	return nil, reasons
}

// ringOf opens the key ring of a node that runs. A node on another machine sends a copy, which gets into no file here.
func (c *Cluster) ringOf(n layout.Node) (*keyring.Ring, error) {
	if !n.Remote {
		return openRing(c.Dir.Node(n.Name))
	}
	ctx, cancel := context.WithTimeout(context.Background(), changeTime)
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

// writeNode fills the folder of a new node.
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

// retire puts a node's folder aside, and ends its key ring before that: the Region has it elsewhere, and moves on. With the old one, old files would open
// keys that are deleted from now on.
func (c *Cluster) retire(name, suffix string) (aside string, err error) {
	erased := c.Dir.Node(name).Ring().Erase()
	aside, err = putAside(string(c.Dir.Node(name)), suffix, time.Now())
	switch {
	case err != nil || aside == "":
		return "", err
	case erased != nil:
		c.Note("the old folder is %s: remove it, its key ring opens keys that will be deleted, and could not be erased: %v", aside, erased)
	default:
		c.Note("the old folder is %s, without its key ring: remove it when you no longer need it", aside)
	}
	return aside, nil
}

// asideStamp is the form of the time in the name of what is put aside.
const asideStamp = "20060102T150405.000Z"

// asidePrefix begins the name of a folder, in that of a machine that joined, with the files of a node that is in the cluster no more.
const asidePrefix = ".lost-"

// What is appended to the name of a folder that is put aside, before the time.
const (
	lostSuffix    = backup.LostSuffix
	removedSuffix = ".removed-"
)

// putAside gives a node's folder a name under which nothing looks for a node; empty: there was no folder.
func putAside(place, suffix string, at time.Time) (lost string, err error) {
	if err := keepAudit(place, at); err != nil {
		return "", err
	}
	lost = place + suffix + at.UTC().Format(asideStamp)
	err = os.Rename(place, lost)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return lost, err
}
