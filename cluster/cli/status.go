package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

func (a *app) status() *cobra.Command {
	var watch bool
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "status",
		Short: "Show Regions, nodes and faults",
		Long: `Shows the state of Regions and nodes, everything injected, pending replication and suggested
next steps. With --watch and -o json, prints one object per line.`,
		Example: `  meridian status
  meridian status -o json | jq -r '.regions[].leader'`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			in, err := a.inspector(ctx)
			if err != nil {
				return err
			}
			if t := a.target.Load(); t.remote == nil {
				if err := checkNotInContainer(t.dir); err != nil {
					return err
				}
			}
			if watch {
				a.checkBuilds(ctx, in)
			}
			screen := a.screen() // a view that is redrawn in place; nil without a terminal, or with -o json
			switch {
			case watch && screen != nil:
				defer screen.close()
				return a.watch(ctx, in, func(s *view.Status) { screen.show(a.withInjected(ctx, s).Text()) })
			case watch:
				return a.watch(ctx, in, func(s *view.Status) {
					full := a.withInjected(ctx, s)
					_ = a.showLine(full, full.Text()+"\n")
				})
			}
			s, err := a.fetchStatus(ctx, in)
			if err != nil {
				return err
			}
			a.noteOtherBuild(&s)
			full := a.withInjected(ctx, &s) // adds the list of injected faults
			return a.show(full, full.Text())
		},
	})
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the status every second")
	return cmd
}

// statusResult is the result of `meridian status`.
type statusResult struct {
	*view.Status
	Injected []controlapi.Fault `json:"injected"` // as `meridian faults` lists them
}

// withInjected adds the list of everything injected to s.
func (a *app) withInjected(ctx context.Context, s *view.Status) statusResult {
	injected := a.injected(ctx)
	for _, f := range injected {
		if !shownByStatus(f) {
			s.OtherFaults = append(s.OtherFaults, a.expandCommands(faultWithRemoval(f)))
		}
	}
	return statusResult{s, injected}
}

// shownByStatus reports whether a view.Status describes f without the list of faults.
func shownByStatus(f controlapi.Fault) bool {
	return f.Request == nil && f.Kind != controlapi.KindThrottle && f.Kind != controlapi.KindConsistency
}

func faultWithRemoval(f controlapi.Fault) string { return f.Text + "; `" + f.Command + "` removes it" }

// injected lists everything injected into the target. A failure is only a warning, because the rest
// of a diagnosis is still useful.
func (a *app) injected(ctx context.Context) []controlapi.Fault {
	list, err := a.listFaults(ctx)
	if err != nil && ctx.Err() == nil {
		a.note("cannot list the faults: %v", err)
	}
	return append([]controlapi.Fault{}, list...)
}

// statusSource is a *client.Client or a controlapi.Inspector.
type statusSource interface {
	Status(context.Context) (view.Status, error)
}

// watch polls the cluster's status every second and passes it to show, until ctx is canceled.
func (a *app) watch(ctx context.Context, source statusSource, show func(*view.Status)) error {
	t, err := a.findTarget(ctx)
	if err != nil {
		return err
	}
	dir, _ := client.CanonicalDir(t.dir) // fetchStatus reports the error
	existed := t.remote == nil && checkNotRemoved(dir) == nil
	for {
		s, err := a.fetchStatus(ctx, source)
		if ctx.Err() != nil { // canceled during the poll, so the status is incomplete
			return nil
		}
		if removed := checkNotRemoved(dir); existed && removed != nil {
			return removed
		}
		if err != nil {
			return err
		}
		show(&s)
		if wake.Sleep(ctx, time.Second) != nil {
			return nil
		}
	}
}

// checkNotRemoved returns an error if the data directory of a running cluster no longer exists.
func checkNotRemoved(dir layout.Dir) error {
	if _, err := os.Stat(dir.ClusterFile()); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s was removed while the cluster ran", dir)
	}
	return nil
}

// fetchStatus returns the cluster's status, with the command prefix to use in suggested next steps.
func (a *app) fetchStatus(ctx context.Context, source statusSource) (view.Status, error) {
	s, err := source.Status(ctx)
	s.Program = a.commandPrefix()
	return s, err
}
