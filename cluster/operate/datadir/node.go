package datadir

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// NodeStaging returns the directory in which a Region's new node directories are built before they
// are renamed into place. Only the holder of the Region's membership lock may write to it.
func NodeStaging(d layout.Dir, region string) string {
	return filepath.Join(string(d), region, ".new-node")
}

// Erase overwrites all key rings under dir and then removes dir. A missing directory is not an
// error.
func Erase(dir string) error {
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

// WriteNode writes the key ring and node.json of a new node to d.
func WriteNode(d layout.NodeDir, ring *keyring.Ring, lock *keyring.Lock, f layout.NodeFile) error {
	safe := d.Ring()
	safe.Lock = lock
	if err := safe.Create(ring, rand.Reader); err != nil {
		return fmt.Errorf("node %s: %w", f.Name, err)
	}
	if err := layout.WriteNode(d, f); err != nil {
		return fmt.Errorf("node %s: %w", f.Name, err)
	}
	return fsync.Dir(filepath.Dir(string(d)))
}

// asideStamp is the timestamp format in the names of directories that were moved aside.
const asideStamp = "20060102T150405.000Z"

// AsidePath returns the path for something that is moved aside at the given time: prefix, followed by a timestamp.
// The path sorts after every existing one with that prefix, even if the clock has not advanced or was set back.
// The caller must exclude concurrent moves with the same prefix.
func AsidePath(prefix string, at time.Time) (string, error) {
	entries, err := os.ReadDir(filepath.Dir(prefix))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	at = at.Truncate(time.Millisecond)
	for _, e := range entries {
		stamp, hasPrefix := strings.CutPrefix(e.Name(), filepath.Base(prefix))
		taken, err := time.Parse(asideStamp, stamp)
		if hasPrefix && err == nil && !at.After(taken) {
			at = taken.Add(time.Millisecond)
		}
	}
	return prefix + at.UTC().Format(asideStamp), nil
}

// Suffixes for node directories that were moved aside. A timestamp follows the suffix.
const (
	LostSuffix    = ".lost-"
	RemovedSuffix = ".removed-"
)

// MoveAside archives a node's audit log and renames its directory with suffix and a timestamp. It
// returns the new path, or "" if the directory did not exist.
func MoveAside(dir, suffix string, at time.Time) (lost string, err error) {
	if err := ArchiveAuditLog(dir, at); err != nil {
		return "", err
	}
	lost, err = AsidePath(dir+suffix, at)
	if err != nil {
		return "", err
	}
	err = os.Rename(dir, lost)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return lost, fsync.Dir(filepath.Dir(dir))
}

// ArchiveAuditLog moves a node's audit log, if any, to the Region's audit directory, so that the
// log survives when the node's directory is deleted or moved aside.
func ArchiveAuditLog(nodeDir string, at time.Time) error {
	from := layout.NodeDir(nodeDir).Audit()
	archive := filepath.Join(filepath.Dir(nodeDir), "audit")
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := fsync.MkdirAll(archive, 0o700); err != nil {
		return fmt.Errorf("archive the audit log of %s: %w", nodeDir, err)
	}
	if err := labelAuditLog(layout.NodeDir(nodeDir)); err != nil {
		return fmt.Errorf("archive the audit log of %s: %w", nodeDir, err)
	}
	to, err := AsidePath(filepath.Join(archive, filepath.Base(nodeDir)+"-"), at)
	if err != nil {
		return fmt.Errorf("archive the audit log of %s: %w", nodeDir, err)
	}
	if err := os.Rename(from, to); err != nil {
		return fmt.Errorf("archive the audit log of %s: %w", nodeDir, err)
	}
	return fsync.Dir(archive)
}

// labelAuditLog records which node wrote an audit log, if that is known. See [audit.OwnerFile].
func labelAuditLog(d layout.NodeDir) error {
	label := auditLabel(d)
	if label == "" {
		return nil // `meridian verify` reports the log as unchecked
	}
	err := os.WriteFile(filepath.Join(d.Audit(), audit.OwnerFile), []byte(label+"\n"), 0o600)
	if layout.IsDiskFull(err) { // must not prevent replacing the node
		return nil
	}
	return err
}

// RootLock returns the key provider's lock, which encrypts new root keys, or nil if root keys are
// stored in plain files.
func RootLock(c *layout.Cluster) (*keyring.Lock, error) {
	if c.RootKey == "" {
		return nil, nil
	}
	return rootlock.New(context.Background(), c.RootKey, rootlock.SecretsFromEnv())
}

// OpenRing opens a node's key ring, taking any secrets needed to decrypt the root key from the
// environment.
func OpenRing(d layout.NodeDir) (*keyring.Ring, error) {
	safe, err := rootlock.OpenSafe(context.Background(), d.Ring(), rootlock.SecretsFromEnv())
	if err != nil {
		return nil, err
	}
	return safe.Open()
}

// auditLabel returns the text of [audit.OwnerFile] for the audit log in d, or "" if its node is unknown.
func auditLabel(d layout.NodeDir) string {
	if id := remoteNodeID(d); id != "" {
		downloaded, err := audit.Check(d.Audit(), nil)
		if err != nil {
			return ""
		}
		return fmt.Sprintf("%s %d", id, downloaded.Last)
	}
	node, err := layout.ReadNode(d)
	if err != nil || node.ClaimedBy != "" {
		return ""
	}
	return node.ID
}

// remoteNodeID returns the ID of the node on another machine whose downloads d holds, or "" if there is none.
// It reads cluster.json, because such a node's node.json is deleted here once the node runs.
func remoteNodeID(d layout.NodeDir) string {
	regionDir, number := filepath.Split(string(d))
	regionDir = filepath.Clean(regionDir)
	file, err := layout.ReadCluster(layout.Dir(filepath.Dir(regionDir)))
	if err != nil {
		return ""
	}
	node, ok := file.Node(filepath.Base(regionDir) + "/" + number)
	if !ok || !node.Remote {
		return ""
	}
	return node.ID
}
