package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// faultCommand builds a command that injects a network fault between two Regions or nodes. Its flags are the
// parameters of the kind's declaration.
func (a *app) faultCommand(kind fault.Kind, short, long, example string) *cobra.Command {
	spec := faultspec.Lookup(string(kind))
	var duration time.Duration
	cmd := a.declare(traits{acceptsEndpoint: true, wait: waitInCluster(waitcause.Response)}, &cobra.Command{
		Use:   string(kind) + " A B",
		Short: short,
		Long: long + `

A and B are Regions (us-east-1), nodes (us-east-1/2), roles (us-east-1/leader, us-east-1/follower,
us-east-1/majority), or lists of them with commas. A list injects one fault for each link, all at
once. If one end names a Region and the other lists its nodes, the Region means the rest of it.

The fault is active when the command returns, and lasts until ` + "`meridian heal`" + ` or until --for
expires. Running the command again replaces the fault.`,
		Example:           example,
		Args:              cobra.MatchAll(checkListArgs, exactly(2)),
		ValidArgsFunction: a.completeTargets(noderole.All()...),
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
			if err := faultspec.ValidateRule(r); err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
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
	})
	cmd.Flags().DurationVar(&duration, "for", 0, "remove the fault automatically after this duration")
	for _, p := range spec.Params {
		switch p.Type {
		case faultspec.Switch:
			cmd.Flags().Bool(p.Name, false, p.Help)
		case faultspec.Duration:
			cmd.Flags().Duration(p.Name, 0, p.Help)
		case faultspec.Probability:
			cmd.Flags().Float64(p.Name, 0, p.Help)
		}
	}
	return cmd
}

func checkListArgs(_ *cobra.Command, args []string) error {
	if err := faultspec.CheckLists(args...); err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	return nil
}

// noteInjected names each link of a fault. For a list, it adds the command that heals them, which cannot have roles.
func (a *app) noteInjected(added controlapi.Fault) {
	if len(added.Links) == 0 {
		a.note("injected: %s", added.Text)
		return
	}
	var from, to []string
	for _, link := range added.Links {
		a.note("injected: %s", link.Text)
		if !slices.Contains(from, link.A) {
			from = append(from, link.A)
		}
		if !slices.Contains(to, link.B) {
			to = append(to, link.B)
		}
	}
	a.note("remove with `meridian heal %s %s`", strings.Join(from, ","), strings.Join(to, ","))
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
	a.noteInjected(added)
	if !a.json {
		return nil
	}
	active, err := api.Faults(ctx)
	if err != nil {
		return err
	}
	return a.showNetworkFaults(active)
}
