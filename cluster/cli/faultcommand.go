package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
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

A and B are Regions (us-east-1), nodes (us-east-1/2) or a Region's current leader
(us-east-1/leader). The fault is active when the command returns, and lasts until
` + "`meridian heal`" + ` or until --for expires. Running the command again replaces the fault.`,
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
			a.note("injected: %v", r)
			return a.faultsJSON(c)
		},
	}
	cmd.Flags().BoolVar(&r.OneWay, "one-way", false, "apply only to traffic from A to B")
	cmd.Flags().DurationVar(&duration, "for", 0, "remove the fault automatically after this duration")
	addFlags(cmd, &r)
	return cmd
}

// resolvePair resolves the two Region or node arguments of a fault. It stops at the first error, so
// that a name given twice is not reported twice.
func resolvePair(ctx context.Context, c *cluster.Cluster, args []string) (x, y string, err error) {
	if x, err = c.Client().ResolveLeader(ctx, args[0]); err != nil {
		return "", "", err
	}
	y, err = c.Client().ResolveLeader(ctx, args[1])
	return x, y, err
}

func addProbabilityFlag(cmd *cobra.Command, r *fault.Rule) {
	cmd.Flags().Float64Var(&r.P, "p", 0, "probability per message, greater than 0 and at most 1 (required)")
}
