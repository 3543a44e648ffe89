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
// Running nodes pick up the change by polling. A nil f is a no-op.
func (c *Cluster) changeIdentity(f *Identity) error {
	if f == nil {
		return nil
	}
	return c.update(func(file *layout.Cluster) error { return c.replaceIdentity(f, file) })
}

// replaceIdentity applies f with its own shares.
func (c *Cluster) replaceIdentity(f *Identity, file *layout.Cluster) error {
	if c.hasEditedShares() {
		c.Note("the shares in %s replace those of `meridian share`", f.Path)
	}
	return f.apply(c.Dir, file)
}

// reloadIdentity is like replaceIdentity, but keeps the accounts that are mirrored from another emulator's IAM, and
// the shares if f says so. Without those accounts, drop-in mode would take their users for the root user.
func (c *Cluster) reloadIdentity(f Identity, file *layout.Cluster) (err error) {
	stored, _, _ := c.readIdentity() // an invalid copy has nothing to keep, and a reload is its repair
	if f.Text, err = identity.WithMirrored(f.Text, stored); err != nil {
		return fmt.Errorf("cannot keep the mirrored accounts: %w", err)
	}
	if !f.KeepShares || !c.hasEditedShares() {
		return c.replaceIdentity(&f, file)
	}
	if err := c.mergeShares(f.Text); err != nil {
		return fmt.Errorf("cannot keep the shares: %w\nEnd them with `meridian share --end`, or pass FILE to "+
			"replace them all", err)
	}
	return nil
}

// apply writes the identity file with mode 0600, because it contains secrets, and records its
// source path in file.
func (f *Identity) apply(d layout.Dir, file *layout.Cluster) (err error) {
	if file.Identity, err = filepath.Abs(f.Path); err != nil {
		return err
	}
	if err := layout.WriteText(d.IdentityFile(), f.Text, 0o600); err != nil {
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

// ReloadIdentity installs f as the identity file, which defines the cluster's accounts and credentials. It makes
// all running nodes reload that file, in parallel, and returns each node's result. If f is nil, the nodes reload
// the stored file.
func (c *Cluster) ReloadIdentity(ctx context.Context, f *Identity) ([]NodeIdentity, error) {
	if f != nil {
		if err := c.update(func(file *layout.Cluster) error { return c.reloadIdentity(*f, file) }); err != nil {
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
