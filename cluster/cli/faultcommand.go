package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
	"github.com/meridian-kms/meridian/region/fault"
)

// faultCommand builds a command that injects a network fault between two Regions or nodes. addFlags
// registers the flags specific to that kind of fault.
func (a *app) faultCommand(
	kind fault.Kind, short, long, example string, addFlags func(*cobra.Command, *fault.Rule),
) *cobra.Command {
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
		ValidArgsFunction: a.completeTargets(withLeader),
		RunE: func(cmd *cobra.Command, args []string) error {
			// Whichever of these flags addFlags defined is required.
			for _, needed := range []string{"latency", "probability"} {
				if f := cmd.Flags().Lookup(needed); f != nil && !f.Changed {
					return missingArgs(cmd)
				}
			}
			r.A, r.B = args[0], args[1]
			if err := r.Validate(); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			request := controlapi.NetworkFault{Kind: kind, A: r.A, B: r.B, OneWay: r.OneWay, Probability: r.P}
			if kind == fault.Delay {
				request.Latency, request.Jitter = r.Latency.String(), r.Jitter.String()
			}
			if duration > 0 {
				request.For = duration.String()
			}
			return a.inject(cmd.Context(), request)
		},
	}
	cmd.Flags().BoolVar(&r.OneWay, "one-way", false, "apply only to traffic from A to B")
	cmd.Flags().DurationVar(&duration, "for", 0, "remove the fault automatically after this duration")
	addFlags(cmd, &r)
	return cmd
}

func (a *app) inject(ctx context.Context, request controlapi.NetworkFault) error {
	api, err := a.controlPlane(ctx)
	if err != nil {
		return err
	}
	added, err := api.AddFault(ctx, request)
	if err != nil {
		return err
	}
	a.note("injected: %s", added.Text)
	if !a.json {
		return nil
	}
	active, err := api.Faults(ctx)
	if err != nil {
		return err
	}
	return a.showNetworkFaults(active)
}

func (a *app) addProbabilityFlag(cmd *cobra.Command, r *fault.Rule) {
	cmd.Flags().Float64Var(&r.P, "probability", 0, "probability per message, greater than 0 and at most 1 (required)")
	a.addRenamedFlag(cmd, "p", "probability")
}
