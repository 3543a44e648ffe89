package operate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"

	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
)

// Prepare checks what it can before it writes, but some input fails only in a running cluster, such as
// a seed file's key policy. It therefore keeps the earlier settings, for Revert.

// undo holds the settings from before and after a Prepare.
type undo struct {
	before  *layout.Cluster
	after   *layout.Cluster
	files   layout.Files // from before; see readFlagFiles
	running bool         // the cluster ran before
}

// undoCreation returns the undo of a new cluster. Its Regions, ports and root key provider stay, because
// it may already hold keys, and the other settings return to their defaults.
func undoCreation(created *layout.Cluster) *undo {
	before := &layout.Cluster{
		Host:          created.Host,
		Port:          created.Port,
		ListenPeers:   created.ListenPeers,
		RootKey:       created.RootKey,
		DropInAccount: created.DropInAccount,
	}
	return &undo{before: before, after: created, files: layout.Files{}}
}

// readFlagFiles reads the files that flags store in a data directory.
func readFlagFiles(d layout.Dir) (layout.Files, error) {
	files, dir := layout.Files{}, os.DirFS(string(d))
	read := func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[name], err = fs.ReadFile(dir, name)
		}
		if errors.Is(err, fs.ErrNotExist) {
			delete(files, name)
			return nil
		}
		return err
	}
	for _, s := range settings.Files() {
		if s.Flags == "" {
			continue
		}
		if err := fs.WalkDir(dir, s.Name, read); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// Revert undoes the settings that were stored since [Prepare] returned c, including by Prepare itself.
// Call it when the command fails after all. Regions that were added stay.
//
// Nodes read most settings only at startup. If there is something to undo, and the cluster has been
// started since Prepare, Revert therefore stops it.
func (c *Cluster) Revert(ctx context.Context) error {
	u := c.undo
	if u == nil || c.snapshot().Ephemeral {
		return nil
	}
	files, err := readFlagFiles(c.Dir)
	if err != nil || !u.hasEffect(files) {
		return err
	}
	if !u.running && c.anyRunning() {
		if _, err := Down(ctx, string(c.Dir), c.Note); err != nil {
			return err
		}
	}
	if err := c.revert(ctx, u, files); err != nil {
		return err
	}
	c.Note("the settings of this command were not stored")
	return nil
}

// hasEffect reports whether any setting differs from before, given the current files.
func (u *undo) hasEffect(files layout.Files) bool {
	reverted := *u.after
	settings.Revert(&reverted, u.before, u.after)
	now, before := maps.Clone(files), maps.Clone(u.files)
	for _, s := range settings.Files() {
		if s.Restart == settings.Reset || s.Copy == settings.Renew { // not stored, or follows from the fields
			delete(now, s.Name)
			delete(before, s.Name)
		}
	}
	after := *u.after
	settings.Restart(&after)
	settings.Restart(&reverted)
	return !reflect.DeepEqual(reverted, after) || !maps.EqualFunc(now, before, bytes.Equal)
}

// revert undoes what [Prepare] stored for a command that then failed. u holds the settings from before and
// after Prepare. revert restores the root key provider, then cluster.json, then the separate settings files.
// files holds the settings files that exist now, and is modified.
func (c *Cluster) revert(ctx context.Context, u *undo, files layout.Files) error {
	notRunning := func() bool { return false }
	if u.before.RootKey != u.after.RootKey {
		if err := c.changeRootKey(cmp.Or(u.before.RootKey, RootInFile), notRunning); err != nil {
			return err
		}
	}
	err := c.update(func(cluster *layout.Cluster) error {
		// The listen addresses and the port are also part of each node's addresses, so change them there too.
		access := Access{Listen: &u.before.Listen, ListenPeers: membership.PeersHost(u.before)}
		if err := errors.Join(access.apply(cluster), c.movePorts(cluster, u.before.Port)); err != nil {
			return err
		}
		settings.Revert(cluster, u.before, u.after) // the other settings
		return nil
	})
	if err != nil {
		return err
	}
	maps.Copy(files, u.files) // so that the loop also visits the files that were removed
	for name := range files {
		if err := c.revertFile(ctx, u, name); err != nil {
			return err
		}
	}
	return c.claimBackups() // the backup schedule may have changed
}

func (c *Cluster) revertFile(ctx context.Context, u *undo, name string) error {
	path := filepath.Join(string(c.Dir), name)
	text, existed := u.files[name]
	now, err := os.ReadFile(path)
	switch {
	case err == nil && existed && bytes.Equal(now, text):
		return nil
	case path == c.Dir.ReplicationFile() && u.running: // running nodes accept only a higher version
		var before replication.Settings
		if existed {
			if err := json.Unmarshal(text, &before); err != nil {
				return err
			}
		}
		return c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = before.Lag })
	case !existed:
		return writeText(path, nil)
	case path == c.Dir.IdentityFile(), path == c.Dir.SourceShares(), name == "owner.json":
		return layout.WriteText(path, text, 0o600)
	}
	return layout.WriteText(path, text, 0o644)
}
