package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

// tempClusterPrefix starts the name of a temporary cluster's directory. It is one that no user would choose,
// because abandoned directories with this prefix are deleted.
const tempClusterPrefix = "meridian-up.scratch-"

// runUpOwned runs `meridian up --exit-with`, whose cluster ends with another process, its owner. This process
// is the supervisor. With --detach, a copy of it in a new session is, which can stop the nodes even after a
// SIGKILL to the owner's whole process group.
func (a *app) runUpOwned(cmd *cobra.Command, f *upFlags) error {
	ctx, stopWatching, err := exitWith(cmd.Context(), f.exitWith)
	if err != nil {
		return err
	}
	defer stopWatching()
	if err := f.LoadAddress(); err != nil {
		return err
	}

	temporary := f.AnyPort && !cmd.Flags().Changed("data")
	userDir := a.data
	if temporary {
		userDir = ""
	} else if process.CountAlive(layout.Dir(userDir)) > 0 {
		return fmt.Errorf("%w: --exit-with cannot take over the running cluster in %s: stop it with `meridian down`",
			operate.ErrUsage, userDir)
	}

	if f.readyFD != 0 {
		f.beginDetached()
	} else if f.detach {
		return a.detach(cmd, userDir, f.RootKey)
	}
	if temporary {
		return a.superviseTemporary(ctx, f)
	}
	return revertIfRejected(ctx, a.superviseOwned(ctx, f))
}

// superviseTemporary is superviseOwned in a new directory, which it deletes afterwards.
func (a *app) superviseTemporary(ctx context.Context, f *upFlags) error {
	dir, remove, err := datadir.NewTemp(os.TempDir(), tempClusterPrefix)
	if err != nil {
		return fmt.Errorf("cannot create a temporary data directory: %w; set TMPDIR, or choose one with --data", err)
	}
	dismissWatchdog, err := startWatchdog(dir)
	if err != nil { // a container may have no shell
		a.note("if this process is killed, its nodes will keep running: %v", err)
	} else {
		defer dismissWatchdog()
	}

	a.data = dir
	f.StaleReads.Allow = true // as in an in-memory server: only a test uses these keys
	err = a.superviseOwned(ctx, f)
	if errors.Is(err, operate.ErrUnknown) { // a timeout, whose message refers to the logs
		err = fmt.Errorf("%w. That directory is now deleted: to keep the logs, run again with --data", err)
	}

	// The gateway may have started a node for the owner while the supervisor stopped the others.
	for _, role := range process.ChildRoles(layout.Dir(a.data)) {
		if p, running := role.Find(); running {
			role.Kill(p)
		}
	}
	return errors.Join(err, remove())
}

// superviseOwned runs the cluster in a.data until ctx is canceled. Unlike upForeground, it stops a cluster that
// does not become ready, because the owner is a program that takes the printed endpoints to mean that it is.
func (a *app) superviseOwned(ctx context.Context, f *upFlags) error {
	c, err := a.prepare(ctx, &f.Flags)
	if err != nil {
		return err
	}
	if err := c.ClaimSupervision(); err != nil {
		return err
	}
	releaseClients, err := f.HoldClients(c) // until the keys of --seed-file exist
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	supervised := make(chan error, 1)
	launch := func(context.Context) error {
		go func() {
			supervised <- c.Supervise(ctx)
			cancel()
		}()
		return nil
	}

	err = a.startWithin(ctx, c, f.timeout, &f.Flags, launch)
	releaseClients()
	if err == nil {
		err = a.printEndpoints(c, a.commandPrefix()+" env")
	}
	if err == nil && f.readyFD != 0 {
		err = f.reportReady(c.Dir)
	}
	if err == nil || ctx.Err() != nil { // after a cancellation, err is only its symptom
		return <-supervised
	}
	cancel()
	return cmp.Or(<-supervised, err)
}
