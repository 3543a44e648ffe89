package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/base/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/base/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
	"github.com/meridian-kms/meridian/region/fault"
)

// faultCommand builds a command that injects a network fault between two Regions or nodes. Its flags are the
// parameters of the kind's declaration.
func (a *app) faultCommand(kind fault.Kind, short, long, example string) *cobra.Command {
	spec := faultspec.Lookup(string(kind))
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   string(kind) + " A B",
		Short: short,
		Long: long + `

A and B are Regions (us-east-1), nodes (us-east-1/2) or roles (us-east-1/leader,
us-east-1/follower). The fault is active when the command returns, and lasts until
` + "`meridian heal`" + ` or until --for expires. Running the command again replaces the fault.`,
		Example:           example,
		Args:              exactly(2),
		ValidArgsFunction: a.completeTargets(noderole.Leader, noderole.Follower),
		RunE: func(cmd *cobra.Command, args []string) error {
			values := faultspec.Values{}
			for _, p := range spec.Params {
				flag := cmd.Flags().Lookup(p.Name)
				if p.Required && !flag.Changed {
					return missingArgs(cmd)
				}
				if value := flag.Value.String(); value != flag.DefValue {
					values[p.Name] = value
				}
			}
			r := faultspec.Fault{Spec: spec, Targets: args, Values: values}.NetworkRule()
			if err := r.Validate(); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			request := controlapi.NetworkFault{Kind: kind, A: r.A, B: r.B, OneWay: r.OneWay, Probability: r.P}
			if r.Latency > 0 {
				request.Latency, request.Jitter = r.Latency.String(), r.Jitter.String()
			}
			if duration > 0 {
				request.For = duration.String()
			}
			return a.inject(cmd.Context(), request)
		},
	}
	cmd.Flags().DurationVar(&duration, "for", 0, "remove the fault automatically after this duration")
	for _, p := range spec.Params {
		switch p.Type {
		case faultspec.Switch:
			cmd.Flags().Bool(p.Name, false, p.Help)
		case faultspec.Duration:
			cmd.Flags().Duration(p.Name, 0, p.Help)
		case faultspec.Probability:
			cmd.Flags().Float64(p.Name, 0, p.Help)
			a.addRenamedFlag(cmd, "p", p.Name)
		}
	}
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
