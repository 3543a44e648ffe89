package operate

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// Shares returns the cross-account key shares (AWS RAM) in the cluster's identity file.
func (c *Cluster) Shares() ([]identity.Share, error) {
	_, d, err := c.readIdentity()
	return d.Shares(), err
}

// readIdentity reads and parses the cluster's identity file. It returns nil if there is none.
func (c *Cluster) readIdentity() ([]byte, *identity.Directory, error) {
	text, err := textfile.ReadFile(os.Open, c.Dir.IdentityFile(), identity.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	d, err := identity.Parse(text)
	return text, d, err
}

// ChangeShares edits the cross-account key shares (AWS RAM) in the cluster's copy of the identity file, and reloads
// them on every running node.
func (c *Cluster) ChangeShares(
	ctx context.Context, change func([]identity.Share) ([]identity.Share, error),
) ([]NodeIdentity, error) {
	err := c.update(func(*layout.Cluster) error {
		text, d, err := c.readIdentity()
		if err != nil {
			return err
		}
		source, err := c.sourceShares(d)
		if err != nil {
			return err
		}
		shares, err := change(d.Shares())
		if err != nil {
			return err
		}
		return c.storeShares(text, source, shares)
	})
	if err != nil {
		return nil, err
	}
	return c.ReloadIdentity(ctx, nil)
}

// sourceShares returns the shares that the user's identity file had when it was last read. Until the first edit, they
// are those of the cluster's copy.
func (c *Cluster) sourceShares(stored *identity.Directory) ([]identity.Share, error) {
	d, err := layout.Load(c.Dir.SourceShares(), identity.MaxBytes, stored, identity.Parse)
	return d.Shares(), err
}

// storeShares makes text, with the given shares, the cluster's copy of the identity file. source are the shares of the
// user's file, by which a later reload tells that file's changes from those of [Cluster.ChangeShares].
func (c *Cluster) storeShares(text []byte, source, shares []identity.Share) error {
	text, err := identity.WithShares(text, shares)
	if err != nil {
		return err
	}
	sourceText, err := identity.WithShares(nil, source)
	if err != nil {
		return err
	}
	if err := layout.WriteText(c.Dir.SourceShares(), sourceText, 0o600); err != nil {
		return err
	}
	return layout.WriteText(c.Dir.IdentityFile(), text, 0o600)
}

// hasEditedShares reports whether the shares have been edited since an identity file last replaced them.
func (c *Cluster) hasEditedShares() bool {
	_, err := os.Stat(c.Dir.SourceShares())
	return err == nil
}

// mergeShares makes text, a new version of the user's file, the cluster's copy, with the edits of
// [Cluster.ChangeShares].
func (c *Cluster) mergeShares(text []byte) error {
	next, err := identity.Parse(text)
	if err != nil {
		return err
	}
	_, stored, err := c.readIdentity()
	if err != nil {
		return err
	}
	source, err := c.sourceShares(stored)
	if err != nil {
		return err
	}
	return c.storeShares(text, next.Shares(), identity.MergeShares(stored.Shares(), source, next.Shares()))
}
