package cli

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) heal() *cobra.Command {
	var request controlapi.Heal
	cmd := a.declare(traits{acceptsEndpoint: true, wait: healWait}, &cobra.Command{
		Use:   "heal [A B]",
		Short: "Remove injected network faults and fault rules",
		Long: `Removes the network faults between two Regions or nodes. Without arguments, removes all
network faults, fault rules and Region outages. It then names everything that is still injected.

A and B can be lists, as in ` + "`meridian partition`" + `, but no list can have a role: after an election,
it would match only some of the links. For the same reason, heal fails if a role may have meant
another node when a fault was injected.

--all also starts stopped nodes, resumes paused nodes and replication, and returns the lag profile,
request quotas, eventual consistency and fault rules to those that the server started with. Keys
and the clock stay as they are.`,
		Example: `  meridian heal
  meridian heal us-east-1 eu-west-1
  meridian heal us-east-1/1,us-east-1/2 us-east-1
  meridian heal --all`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := checkListArgs(cmd, args); err != nil {
				return err
			}
			if len(args) == 1 {
				return fmt.Errorf("%w: heal takes either two Regions or nodes, or no arguments", operate.ErrUsage)
			}
			if len(args) > 0 && request.All {
				return fmt.Errorf("%w: heal --all takes no arguments", operate.ErrUsage)
			}
			return argsBetween(0, 2)(cmd, args)
		},
		ValidArgsFunction: a.completeTargets(noderole.Leader, noderole.Follower),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			request.Between = args
			var before []controlapi.Fault
			if len(args) > 0 {
				before, _ = a.listFaults(ctx) // only for the message, so an error must not prevent the healing
			}
			if err := a.sendHeal(ctx, request); err != nil {
				return err
			}
			left, err := a.listFaults(ctx)
			if err != nil {
				return err
			}
			unchanged := slices.EqualFunc(before, left, func(x, y controlapi.Fault) bool { return x.ID == y.ID })
			if len(args) > 0 && unchanged {
				a.note("nothing to heal: no fault is between exactly %s and %s now", args[0], args[1])
			} else {
				a.note("healed")
			}
			a.noteRemainingFaults(ctx, left)
			return a.showNetworkFaults(left)
		},
	})
	cmd.Flags().BoolVar(&request.All, "all", false, "return everything to the settings that the server started with")
	return cmd
}

func (a *app) sendHeal(ctx context.Context, request controlapi.Heal) error {
	send := func(api *controlapi.Client) error { return api.Do(ctx, http.MethodPost, "/heal", request, nil) }
	if len(request.Between) == 0 {
		return a.preferGateway(ctx, send)
	}
	api, err := a.controlPlane(ctx)
	if err != nil {
		return err
	}
	return send(api)
}

// noteRemainingFaults names the faults that heal left, and the commands that repair the cluster.
func (a *app) noteRemainingFaults(ctx context.Context, left []controlapi.Fault) {
	down, next := faultTargets(left, controlapi.KindStopped), []string(nil)
	if in, err := a.inspector(ctx); err == nil {
		if s, err := a.fetchStatus(ctx, in); err == nil {
			down, next = s.Nodes(view.Stopped, view.Failed), s.RepairCommands()
		}
	}
	a.noteUnhealed("down", down)
	a.noteUnhealed("paused", faultTargets(left, controlapi.KindPaused))
	a.noteUnhealed("not replicating", faultTargets(left, controlapi.KindSyncPaused))
	for _, f := range left {
		switch {
		case f.Kind == controlapi.KindStopped, f.Kind == controlapi.KindPaused, f.Kind == controlapi.KindSyncPaused:
		case f.AtStart:
			a.note("still active, as at start: %s; remove it with `%s`", f.Text, f.Command)
		default:
			a.note("still active: %s; remove it with `%s`", f.Text, f.Command)
		}
	}
	for _, command := range next {
		a.note("next: %s", command)
	}
}

// noteUnhealed lists the nodes or Regions that remain in a state that heal does not clear, such as
// paused.
func (a *app) noteUnhealed(state string, names []string) {
	if len(names) > 0 {
		a.note("still %s: %s", state, strings.Join(names, ", "))
	}
}

func healWait(cmd *cobra.Command, _ []string) *waitcause.Wait {
	if isSet(cmd, "all") {
		return &waitcause.Wait{Goal: waitcause.Started}
	}
	return &waitcause.Wait{Goal: waitcause.Response}
}
