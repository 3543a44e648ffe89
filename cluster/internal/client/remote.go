package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/internal/scratch"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Files of a remote node are first downloaded to the paths that they would have if the node ran on
// this host. The code that reads process logs, audit logs and signed log heads therefore treats
// local and remote nodes alike.

// fetch updates the local copies of the remote nodes' files whose paths start with one of names. It
// skips local nodes.
func (c *Client) fetch(ctx context.Context, nodes []string, names ...string) error {
	var g errgroup.Group
	for _, name := range nodes {
		if n, ok := c.Layout.Node(name); !ok || !n.Remote {
			continue
		}
		g.Go(func() error {
			node, err := adminapi.Connect(c.Network, c.Dir, name)
			if err == nil {
				err = fetchInto(ctx, node, string(c.Dir.Node(name)), names)
			}
			if err != nil {
				return fmt.Errorf("download files from remote node %s: %w", name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// fetchInto downloads the node's files whose paths start with one of names into dir. For a file
// that was downloaded before, it transfers only the appended bytes.
func fetchInto(ctx context.Context, node *adminapi.Client, dir string, names []string) error {
	reqCtx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	files, err := node.Files(reqCtx)
	if err != nil {
		return err
	}
	for _, f := range files {
		if !filepath.IsLocal(f.Path) || !hasAnyPrefix(f.Path, names) {
			continue
		}
		if err := fetchFile(ctx, node, f, filepath.Join(dir, f.Path)); err != nil {
			return err
		}
	}
	return nil
}

func hasAnyPrefix(path string, names []string) bool {
	for _, name := range names {
		if strings.HasPrefix(path, name) {
			return true
		}
	}
	return false
}

func fetchFile(ctx context.Context, node *adminapi.Client, f adminapi.File, to string) (err error) {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	info, err := out.Stat()
	if err != nil || info.Size() == f.Size {
		return err
	}
	from := info.Size()
	if from > f.Size { // the remote file was truncated or rotated
		from, err = 0, out.Truncate(0)
		if err != nil {
			return err
		}
	}
	return node.ReadFile(ctx, f.Path, from, out)
}

// Copy downloads a remote node's state, process log, audit log and signed log heads into a new
// temporary directory inside the cluster directory. Call remove to delete the copy.
func (c *Client) Copy(ctx context.Context, name string) (remove func() error, err error) {
	dir, remove, err := c.fetchState(ctx, name)
	if err != nil {
		return nil, err
	}
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return nil, errors.Join(err, remove())
	}
	d := c.Dir.Node(name)
	names := []string{filepath.Base(d.Log()), filepath.Base(d.Audit()), filepath.Base(d.Heads())}
	if err := fetchInto(ctx, node, dir, names); err != nil {
		return nil, errors.Join(err, remove())
	}
	return remove, nil
}

// fetchState downloads a checkpoint of a remote node's state into the "state" subdirectory of a new
// temporary directory.
func (c *Client) fetchState(ctx context.Context, name string) (dir string, remove func() error, err error) {
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return "", nil, err
	}
	reqCtx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	checkpoint, err := node.Checkpoint(reqCtx)
	if err != nil {
		return "", nil, err
	}
	copied := filepath.Base(checkpoint.Path)
	defer func() { err = errors.Join(err, node.RemoveCheckpoint(context.WithoutCancel(ctx), copied)) }()
	dir, remove, err = scratch.Dir(filepath.Join(string(c.Dir), layout.RegionOf(name)), ".state-")
	if err != nil {
		return "", nil, err
	}
	if err := fetchInto(ctx, node, dir, []string{copied + "/"}); err != nil {
		return "", nil, errors.Join(err, remove())
	}
	if err := os.Rename(filepath.Join(dir, copied), filepath.Join(dir, "state")); err != nil {
		return "", nil, errors.Join(err, remove())
	}
	return dir, remove, nil
}
