package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/fault"
)

// faultCommand builds a command that injects a network fault between two Regions or nodes. addFlags
// registers the flags specific to that kind of fault.
func (a *app) faultCommand(kind fault.Kind, short, long, example string, addFlags func(*cobra.Command, *fault.Rule)) *cobra.Command {
	r := fault.Rule{Kind: kind}
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   string(kind) + " A B",
		Short: short,
		Long: long + `

A and B are Regions (us-east-1), nodes (us-east-1/2), or the current leader (us-east-1/leader). The fault is in force when the command
returns, until ` + "`meridian heal`" + ` or for the time that --for gives. The same command again replaces it.`,
		Example:           example,
		Args:              exactly(2),
		ValidArgsFunction: a.targets(true),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, needed := range []string{"latency", "p"} {
				if f := cmd.Flags().Lookup(needed); f != nil && !f.Changed {
					return missingArgs(cmd)
				}
			}
			c, err := a.open()
			if err != nil {
				return err
			}
			if r.A, r.B, err = resolvePair(cmd.Context(), c, args); err != nil {
				return err
			}
			if cmd.Flags().Changed("for") {
				r.Until = time.Now().Add(duration)
			}
			if err := c.AddFault(cmd.Context(), r); err != nil {
				return err
			}
			a.note("in force: %v", r)
			return a.faultsJSON(c)
		},
	}
	cmd.Flags().BoolVar(&r.OneWay, "one-way", false, "only from A to B")
	cmd.Flags().DurationVar(&duration, "for", 0, "end by itself after this time")
	addFlags(cmd, &r)
	return cmd
}

// resolvePair resolves the two Region or node arguments of a fault. It stops at the first error, so
// that a name given twice is not reported twice.
func resolvePair(ctx context.Context, c *cluster.Cluster, args []string) (x, y string, err error) {
	if x, err = c.Client().Place(ctx, args[0]); err != nil {
		return "", "", err
	}
	y, err = c.Client().Place(ctx, args[1])
	return x, y, err
}

func (a *app) partition() *cobra.Command {
	return a.faultCommand(fault.Partition, "Cut Regions or nodes off from each other",
		`Lets nothing pass between two Regions or nodes. Connections stay open, and what was sent arrives when the cut is over.
With --one-way A cannot reach B, but B can reach A. A Region and itself: its nodes no longer hear each other.`,
		`  meridian partition us-east-1 eu-west-1
  meridian partition us-east-1/1 us-east-1 --for 10s
  meridian partition us-east-1 eu-west-1 --one-way`,
		func(*cobra.Command, *fault.Rule) {})
}

func (a *app) delay() *cobra.Command {
	return a.faultCommand(fault.Delay, "Slow the connections between Regions or nodes down",
		"Delays everything between two Regions or nodes, by the latency plus or minus the jitter. --one-way delays only what goes from A to B.",
		`  meridian delay us-east-1 ap-southeast-2 --latency 100ms --jitter 20ms`,
		func(cmd *cobra.Command, r *fault.Rule) {
			cmd.Flags().DurationVar(&r.Latency, "latency", 0, "how late (needed)")
			cmd.Flags().DurationVar(&r.Jitter, "jitter", 0, "how much more or less")
		})
}

func (a *app) drop() *cobra.Command {
	return a.faultCommand(fault.Drop, "Lose messages between Regions",
		"Loses each message between Regions with the probability --p. Inside a Region, calls between nodes fail with that probability.",
		`  meridian drop us-east-1 eu-west-1 --p 0.3`, addProbabilityFlag)
}

func (a *app) duplicate() *cobra.Command {
	return a.faultCommand(fault.Duplicate, "Deliver messages between Regions twice",
		"Delivers each message between Regions twice with the probability --p. Inside a Region, calls between nodes fail with that probability.",
		`  meridian duplicate us-east-1 eu-west-1 --p 0.3`, addProbabilityFlag)
}

func addProbabilityFlag(cmd *cobra.Command, r *fault.Rule) {
	cmd.Flags().Float64Var(&r.P, "p", 0, "probability, above 0 and at most 1 (needed)")
}

func (a *app) heal() *cobra.Command {
	return &cobra.Command{
		Use:   "heal [A B]",
		Short: "End faults",
		Long:  "Ends the faults between two Regions or nodes, or all faults. They are gone when the command returns.",
		Example: `  meridian heal
  meridian heal us-east-1 eu-west-1`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return fmt.Errorf("%w: heal takes two places or none", cluster.ErrUsage)
			}
			return between(0, 2)(cmd, args)
		},
		ValidArgsFunction: a.targets(true),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			x, y := "", ""
			if len(args) == 2 {
				var err error
				if x, y, err = resolvePair(ctx, c, args); err != nil {
					return err
				}
			}
			if err := c.Heal(ctx, x, y); err != nil {
				return err
			}
			a.note("healed")
			if s, err := a.fetchStatus(ctx, c.Client()); err == nil {
				a.noteStill("down", s.Nodes(view.Stopped, view.Failed))
				a.noteStill("paused", s.Nodes(view.Paused))
				a.noteStill("not synchronised", s.SyncPaused)
				for _, command := range s.Mending() {
					a.note("next: %s", command)
				}
			}
			return a.faultsJSON(c)
		}),
	}
}

// noteStill lists the nodes or Regions that remain in a state that heal does not clear, such as
// paused.
func (a *app) noteStill(state string, names []string) {
	if len(names) > 0 {
		a.note("still %s: %s", state, strings.Join(names, ", "))
	}
}

func (a *app) faults() *cobra.Command {
	return &cobra.Command{
		Use:   "faults",
		Short: "List the faults in force",
		Example: `  meridian faults
  meridian faults -o json | jq length`,
		Args: exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error {
			rules, err := c.Faults()
			if err != nil {
				return err
			}
			if len(rules) == 0 && !a.json {
				a.note("there is no fault")
			}
			var text strings.Builder
			for _, r := range rules {
				fmt.Fprintln(&text, r)
			}
			return a.show(append([]fault.Rule{}, rules...), text.String())
		}),
	}
}

// faultsJSON prints the active faults if -o json is set, and nothing otherwise.
func (a *app) faultsJSON(c *cluster.Cluster) error {
	rules, err := c.Client().Faults()
	if err != nil {
		return err
	}
	return a.show(append([]fault.Rule{}, rules...), "")
}
