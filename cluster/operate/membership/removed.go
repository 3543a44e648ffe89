package membership

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/region/layout"
)

// A node's absence from cluster.json does not prove that it was removed, because the coordinator's data directory
// may be a copy from before the node joined. The coordinator therefore records each remote node that it drops.

// removedDir returns the directory that has an empty file for each such node, named by the node's ID.
func (m *Manager) removedDir() string { return filepath.Join(string(m.Dir), "removed-nodes") }

// recordRemoved durably records the remote nodes that are in before, but not in after.
func (m *Manager) recordRemoved(before, after []layout.Node) error {
	for _, old := range before {
		stays := slices.ContainsFunc(after, func(n layout.Node) bool { return n.ID == old.ID })
		if stays || !old.Remote {
			continue
		}
		if err := os.MkdirAll(m.removedDir(), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(m.removedDir(), old.ID), nil, 0o600); err != nil {
			return err
		}
		if err := fsync.Dir(m.removedDir()); err != nil {
			return err
		}
	}
	return nil
}

// checkRemoved returns a foreignError if a machine's unlisted node is of this cluster, but was not removed from it.
func (m *Manager) checkRemoved(req JoinRequest) error {
	if req.ClusterID != m.Layout.ID { // see JoinRequest.checkCoordinator
		return nil
	}
	r, ok := m.Layout.Region(req.Region)
	predatesRecovery := ok && req.Life != 0 && req.Life < r.Life
	if predatesRecovery { // a recovery drops every remote node
		return nil
	}
	removed, err := os.ReadDir(m.removedDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if slices.ContainsFunc(removed, func(e fs.DirEntry) bool { return e.Name() == req.ExistingID }) {
		return nil
	}
	return foreignError{
		error: errors.New("the coordinator has no record of the node, so its data directory may be outdated. " +
			"If that is a copy from before the node joined, stop the coordinator, " +
			"replace its cluster.json with that of the machine that joined last, and start it again"),
	}
}
