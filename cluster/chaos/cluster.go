package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
)

const (
	startTimeout = 2 * time.Minute
	stopTimeout  = time.Minute
)

// ClusterOptions configures the temporary cluster that [StartCluster] creates.
type ClusterOptions struct {
	Regions []string // nil selects the default Regions
	Nodes   int      // nodes per Region; 0 selects the default
	Port    int      // gateway port; 0 picks a free port
	Dir     string   // parent of the cluster's temporary directory; empty selects the system's
	TempDir string   // if set, an existing directory to use as the temporary one, and so to delete
	Program process.Program
	Note    func(format string, args ...any)

	Identity   *operate.Identity // the accounts and credentials; may be nil
	Disposable *DisposableRun    // nil unless the cluster is for a run with Options.Disposable
}

// StartCluster starts a multi-process cluster in a temporary directory. The returned function stops
// the cluster and deletes the directory.
func StartCluster(ctx context.Context, o ClusterOptions) (c *operate.Cluster, end func() error, err error) {
	tmpDir := o.TempDir
	if tmpDir == "" {
		tmpDir, err = os.MkdirTemp(o.Dir, "meridian-chaos-")
		if err != nil {
			return nil, nil, err
		}
	}
	dir := filepath.Join(tmpDir, "cluster")
	silent := func(string, ...any) {}
	options := operate.Options{Regions: o.Regions, Nodes: o.Nodes, Port: o.Port, AnyPort: o.Port == 0}
	options.Identity = o.Identity
	c, err = operate.Prepare(dir, options, o.Program, silent)
	if err == nil {
		err = shortenLog(dir, o.Disposable)
	}
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(tmpDir))
	}
	end = func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		_, err := operate.Down(ctx, dir, silent)
		if err != nil {
			return fmt.Errorf("stop the cluster in %s: %w", dir, err)
		}
		return os.RemoveAll(tmpDir)
	}
	o.Note("starting a cluster in %s", dir)
	limit, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err = c.Detach(limit); err == nil {
		err = c.AwaitReady(limit)
	}
	if err != nil {
		return nil, nil, errors.Join(err, end())
	}
	return c, end, nil
}
