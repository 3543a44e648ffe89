package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/textfile"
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

// ChangeShares edits the cross-account key shares (AWS RAM) and reloads them on every running node.
// It edits the cluster's copy of the identity file, and records that copy as the source from then
// on, because the user's original file lacks the change.
func (c *Cluster) ChangeShares(
	ctx context.Context, change func([]identity.Share) []identity.Share,
) ([]NodeIdentity, error) {
	err := c.update(func(file *layout.Cluster) error {
		text, d, err := c.readIdentity()
		if err != nil {
			return err
		}
		if text, err = identity.WithShares(text, change(d.Shares())); err != nil {
			return err
		}
		return (&Identity{Path: c.Dir.IdentityFile(), Text: text}).apply(c.Dir, file)
	})
	if err != nil {
		return nil, err
	}
	return c.ReloadIdentity(ctx, nil)
}
