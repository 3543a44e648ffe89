package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

// nodeCommand builds a command that applies do to the named nodes and prints their names. If leader
// is set, its help and completion also offer REGION/leader.
func (a *app) nodeCommand(verb, short, long string, leader bool, do func(*cluster.Cluster, context.Context, ...string) error) *cobra.Command {
	example := fmt.Sprintf("  meridian %[1]s us-east-1/2\n  meridian %[1]s us-east-1", verb)
	if leader {
		example += fmt.Sprintf("\n  meridian %s us-east-1/leader", verb)
		long += "\n\nus-east-1/2 is one node, us-east-1/leader the current leader, us-east-1 all nodes of the Region."
	}
	return &cobra.Command{
		Use:               verb + " NODE...",
		Short:             short,
		Long:              long + " The names of the nodes are printed.",
		Example:           example,
		Args:              between(1, 100),
		ValidArgsFunction: a.targets(leader),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			var names []string
			for _, target := range args {
				nodes, err := c.Client().Resolve(ctx, target)
				if err != nil {
					return err
				}
				names = append(names, slices.DeleteFunc(nodes, func(n string) bool { return slices.Contains(names, n) })...)
			}
			if err := do(c, ctx, names...); err != nil {
				return err
			}
			return a.show(names, lines(names))
		}),
	}
}

func (a *app) kill() *cobra.Command {
	return a.nodeCommand("kill", "Kill nodes (SIGKILL)", "Kills nodes at once, as a crash would.", true, (*cluster.Cluster).Kill)
}

func (a *app) stop() *cobra.Command {
	return a.nodeCommand("stop", "Stop nodes in an orderly way", "Stops nodes in an orderly way: a leader hands over first.", true, (*cluster.Cluster).Stop)
}

func (a *app) start() *cobra.Command {
	return a.nodeCommand("start", "Start nodes that do not run", "Starts nodes that do not run and returns when they answer.", false, withUpgradeNotice((*cluster.Cluster).Start))
}

// withUpgradeNotice wraps an action that starts nodes. It first warns about irreversible changes
// that starting them with a newer binary will make.
func withUpgradeNotice(do func(*cluster.Cluster, context.Context, ...string) error) func(*cluster.Cluster, context.Context, ...string) error {
	return func(c *cluster.Cluster, ctx context.Context, names ...string) error {
		c.NoteUpgrade(ctx)
		return do(c, ctx, names...)
	}
}

func (a *app) restart() *cobra.Command {
	rolling := false
	cmd := a.nodeCommand("restart", "Stop nodes and start them again", `Stops nodes and starts them again, one after the other.

With --rolling the target is a Region, or with none every Region. The next node is touched when all nodes of the Region
are ready again, the leader last: the Region answers all the while.`, true, withUpgradeNotice((*cluster.Cluster).Restart))
	cmd.Example += "\n  meridian restart us-east-1 --rolling\n  meridian restart --rolling"
	cmd.Args = between(0, 100)
	restartNodes := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case rolling:
			return a.restartRolling(cmd.Context(), args)
		case len(args) == 0:
			return fmt.Errorf("%w: which node? Without one, `meridian restart --rolling` restarts all, one after the other", cluster.ErrUsage)
		}
		return restartNodes(cmd, args)
	}
	cmd.Flags().BoolVar(&rolling, "rolling", false, "one node at a time, and the next when the Region is whole again")
	return cmd
}

func (a *app) restartRolling(ctx context.Context, args []string) error {
	c, err := a.open()
	if err != nil {
		return err
	}
	regions := args
	if len(args) == 0 {
		regions = c.File.Names()
	}
	c.NoteUpgrade(ctx)
	if err := c.RollingRestart(ctx, regions...); err != nil {
		return err
	}
	return a.show(regions, lines(regions))
}

func (a *app) pause() *cobra.Command {
	return a.nodeCommand("pause", "Freeze nodes (SIGSTOP)", "Freezes nodes: their connections stay open, and nothing answers.", true, (*cluster.Cluster).Pause)
}

func (a *app) resume() *cobra.Command {
	return a.nodeCommand("resume", "Resume paused nodes", "Resumes paused nodes. Faults that were set meanwhile are in force when the command returns.", false, (*cluster.Cluster).Resume)
}

// lines formats names one per line.
func lines(names []string) string { return strings.Join(names, "\n") + "\n" }
