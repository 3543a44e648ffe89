package operate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// Identity is a validated identity file, which defines accounts and credentials.
type Identity struct {
	Path string // source file
	Text []byte
	// KeepShares makes a reload keep what [Cluster.ChangeShares] has changed.
	KeepShares bool
}

// IdentitySource returns the path of the user's identity file.
func (c *Cluster) IdentitySource() (string, error) {
	path := c.snapshot().Identity
	if path == "" {
		return "", fmt.Errorf("%w: the cluster has no identity file of yours yet: pass one as FILE", ErrUsage)
	}
	// A restore records the cluster's own copy as the source, and so did `share` in 1.10.0. The directory may have
	// been copied since.
	dir := layout.Dir(filepath.Dir(path))
	if _, err := os.Stat(dir.ClusterFile()); err == nil && path == dir.IdentityFile() {
		return "", fmt.Errorf("%w: the cluster knows only its own copy of the identity file: pass yours as FILE. "+
			"That replaces the shares, which `meridian share` lists", ErrUsage)
	}
	return path, nil
}

// changeIdentity copies an identity file into the data directory and records its source path.
// Running nodes pick up the change by polling. A nil id is a no-op.
func (c *Cluster) changeIdentity(id *Identity) error {
	if id == nil {
		return nil
	}
	return c.update(func(file *layout.Cluster) error { return c.replaceIdentity(id, file) })
}

// replaceIdentity applies id with its own shares.
func (c *Cluster) replaceIdentity(id *Identity, file *layout.Cluster) error {
	if c.hasEditedShares() {
		c.Note("the shares in %s replace those of `meridian share`", id.Path)
	}
	return id.apply(c.Dir, file)
}

// reloadIdentity is like replaceIdentity, but keeps the accounts that are mirrored from another emulator's IAM, and
// the shares if id says so. Without those accounts, drop-in mode would take their users for the root user.
func (c *Cluster) reloadIdentity(id Identity, file *layout.Cluster) (err error) {
	stored, _, _ := c.readIdentity() // an invalid copy has nothing to keep, and a reload is its repair
	if id.Text, err = identity.WithMirrored(id.Text, stored); err != nil {
		return fmt.Errorf("cannot keep the mirrored accounts: %w", err)
	}
	if !id.KeepShares || !c.hasEditedShares() {
		return c.replaceIdentity(&id, file)
	}
	if err := c.mergeShares(id.Text); err != nil {
		return fmt.Errorf("cannot keep the shares: %w\nEnd them with `meridian share --end`, or pass FILE to "+
			"replace them all", err)
	}
	return nil
}

// apply writes the identity file with mode 0600, because it contains secrets, and records its
// source path in file.
func (id *Identity) apply(d layout.Dir, file *layout.Cluster) (err error) {
	if file.Identity, err = filepath.Abs(id.Path); err != nil {
		return err
	}
	if err := layout.WriteText(d.IdentityFile(), id.Text, 0o600); err != nil {
		return err
	}
	return writeText(d.SourceShares(), nil)
}

// NodeIdentity reports which identity file a node has loaded.
type NodeIdentity struct {
	Node   string `json:"node"`
	Digest string `json:"digest"`          // hex SHA-256; empty if the node has no identity file
	Error  string `json:"error,omitempty"` // why the reload failed or the node did not respond
}

// ReloadIdentity installs id as the identity file, which defines the cluster's accounts and credentials. It makes
// all running nodes reload that file, in parallel, and returns each node's result. If id is nil, the nodes reload
// the stored file.
func (c *Cluster) ReloadIdentity(ctx context.Context, id *Identity) ([]NodeIdentity, error) {
	if id != nil {
		if err := c.update(func(file *layout.Cluster) error { return c.reloadIdentity(*id, file) }); err != nil {
			return nil, err
		}
	}
	end := c.faultHistory().During(faultlog.Action(faultlog.Identity, "", "the identity file is reloaded"))
	defer end(nil) // the history shows the reload as completed, even if some nodes fail
	names := c.running()
	results := make([]NodeIdentity, len(names))
	done := make(chan struct{})
	for i, name := range names {
		go func() {
			results[i] = c.reloadAt(ctx, name)
			done <- struct{}{}
		}()
	}
	for range names {
		<-done
	}
	var failed error
	for _, s := range results {
		if s.Error != "" {
			failed = errors.Join(failed, fmt.Errorf("%s: %s", s.Node, s.Error))
		}
	}
	return results, failed
}

func (c *Cluster) reloadAt(ctx context.Context, name string) NodeIdentity {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	node, err := c.connectSynced(ctx, name)
	if err != nil {
		return NodeIdentity{Node: name, Error: err.Error()}
	}
	s, err := node.ReloadIdentity(ctx)
	if err != nil {
		return NodeIdentity{Node: name, Error: err.Error()}
	}
	return NodeIdentity{Node: name, Digest: s.Digest, Error: s.Error}
}
