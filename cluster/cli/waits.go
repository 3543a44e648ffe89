package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// waitOf returns what a command line may have to wait for. ok is false if the command must not be watched as a whole.
func (a *app) waitOf(cmd *cobra.Command, args []string) (w waitcause.Wait, ok bool) {
	t := a.traits[cmd]
	if t.wait != nil {
		if declared := t.wait(cmd, args); declared != nil {
			return *declared, true
		}
	}
	return waitcause.Wait{Goal: waitcause.Query}, !t.noWaitWatcher && !a.runsUntilSignal(cmd)
}

// waitInCluster declares a wait for goal in the whole cluster.
func waitInCluster(goal waitcause.Goal) waitFunc {
	return func(*cobra.Command, []string) *waitcause.Wait { return &waitcause.Wait{Goal: goal} }
}

// waitAtArgs declares a wait for goal at the Regions and nodes that the arguments name.
func waitAtArgs(goal waitcause.Goal) waitFunc {
	return func(_ *cobra.Command, args []string) *waitcause.Wait {
		return &waitcause.Wait{Goal: goal, Places: args}
	}
}

// convergenceWait is the waitFunc of a command that has --wait-converged.
func convergenceWait(cmd *cobra.Command, _ []string) *waitcause.Wait {
	if !isSet(cmd, "wait-converged") {
		return nil
	}
	if key, _ := cmd.Flags().GetString("key"); key != "" {
		return &waitcause.Wait{Goal: waitcause.KeyConverged}
	}
	return &waitcause.Wait{Goal: waitcause.LinksConverged}
}

// injectionWait returns the wait of a command that injects faults of its own, or nil if its cluster is temporary.
func injectionWait(onUsersCluster bool) *waitcause.Wait {
	if !onUsersCluster {
		return nil
	}
	return &waitcause.Wait{Goal: waitcause.Delivered, Injects: true}
}

// explainWaits makes cmd run under a waitWatcher whenever its command line may wait.
func (a *app) explainWaits(cmd *cobra.Command) {
	run := cmd.RunE
	if run == nil {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		wait, ok := a.waitOf(cmd, args)
		if !ok {
			return run(cmd, args)
		}
		w := a.newWaitWatcher(wait, a.target.Load)
		w.timeout, _ = cmd.Flags().GetDuration("timeout") // zero if cmd has no such flag
		return w.run(cmd.Context(), func() error { return run(cmd, args) })
	}
}

// watchStep runs one step of a command on the cluster in dir under a waitWatcher.
func (a *app) watchStep(ctx context.Context, dir layout.Dir, goal waitcause.Goal, step func() error) error {
	own := func() *target { return &target{dir: string(dir)} }
	return a.newWaitWatcher(waitcause.Wait{Goal: goal}, own).run(ctx, step)
}

// newWaitWatcher returns a watcher for a wait on a cluster. found returns nil until the command has found that.
func (a *app) newWaitWatcher(wait waitcause.Wait, found func() *target) *waitWatcher {
	start := time.Now()
	w := &waitWatcher{}
	w.diagnose = func(ctx context.Context) waitcause.Cause {
		t := found()
		if t == nil {
			return nil
		}
		history, _ := t.faultHistory(ctx, start) // most causes show without it
		current, mayWait := wait.Since(start, history)
		if !mayWait && ctx.Err() == nil {
			return nil
		}

		s, err := t.quietStatus(ctx)
		if err != nil || ctx.Err() != nil {
			return current.PartialCause(&s)
		}
		return current.Cause(&s)
	}
	if a.errIsTerminal && !a.json {
		w.note = a.note
	}
	return w
}

// quietStatus fetches the target's status, and discards any warnings.
func (t *target) quietStatus(ctx context.Context) (view.Status, error) {
	if t.remote != nil {
		return withoutWarnings(*t.remote).Inspector().Status(ctx)
	}
	c, err := client.Open(t.dir, discardNote)
	if err != nil {
		return view.Status{}, err
	}
	return c.Status(ctx)
}

// faultHistory returns the faults that were active at since or later. It sends no request to a local cluster.
func (t *target) faultHistory(ctx context.Context, since time.Time) (faultlog.History, error) {
	if t.remote != nil {
		return withoutWarnings(*t.remote).FaultHistory(ctx, since)
	}
	h, err := faultlog.Open(layout.Dir(t.dir), discardNote).Read()
	return h.Since(since), err
}

// withoutWarnings returns a copy of api that discards the server's warnings.
func withoutWarnings(api controlapi.Client) *controlapi.Client {
	api.Note = discardNote
	return &api
}

func discardNote(string, ...any) {}
