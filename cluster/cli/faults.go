package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func (a *app) faults() *cobra.Command {
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "faults",
		Short: "List everything that was injected",
		Long: `Lists network faults, fault rules, stopped and paused nodes, paused replication, the lag profile,
request quotas and eventual consistency, each with the command that removes it.`,
		Example: `  meridian faults
  meridian faults -o json | jq length`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := a.listFaults(cmd.Context())
			switch {
			case err != nil:
				return err
			case a.json:
				return a.printJSON(list)
			case len(list) == 0:
				a.note("no active faults")
			}
			for _, f := range list {
				if err := a.show(f, f.Text+"\n"); err != nil {
					return err
				}
				a.note("  remove with `%s`", f.Command)
			}
			return nil
		},
	})
	cmd.AddCommand(a.faultsRemove(), a.faultsHistory())
	return cmd
}

func (a *app) faultsHistory() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "history",
		Short: "List past and active faults with their times",
		Long: `Lists when each fault began and how long it lasted, oldest first, along with clock changes,
resets, restores and operator actions such as force-promote. Times are wall-clock times in UTC.`,
		Example: `  meridian faults history`,
		Args:    exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.preferGateway(cmd.Context(), func(api *controlapi.Client) error {
				history, err := api.FaultHistory(cmd.Context(), time.Time{})
				if err != nil {
					return err
				}
				if !history.CompleteAfter.IsZero() {
					a.note("faults that ended by %s are missing", history.CompleteAfter.Format(time.RFC3339))
				} else if len(history.Entries) == 0 {
					a.note("no faults so far")
				}
				return a.show(history, formatFaultHistory(history.Entries))
			})
		},
	})
}

func formatFaultHistory(entries []faultlog.Entry) string {
	var b strings.Builder
	for _, e := range entries {
		lasted := "active"
		if !e.Active() {
			lasted = e.End.Sub(e.Begin).Round(time.Millisecond).String()
		}
		text := e.Text
		if e.Error != "" {
			text += " (failed: " + e.Error + ")"
		}
		fmt.Fprintf(&b, "%s  %10s  %s\n", e.Begin.Format("2006-01-02 15:04:05.000"), lasted, escape.Line(text))
	}
	return b.String()
}

func (a *app) faultsRemove() *cobra.Command {
	return a.declare(traits{wait: waitInCluster(waitcause.Response)}, &cobra.Command{
		Use:   "remove ID",
		Short: "Remove one fault and leave the others",
		Long: `Removes one fault of any kind. ID is the id that ` + "`meridian faults -o json`" +
			` shows. Removing the lag
profile, the quotas or eventual consistency turns it off, even if the server started with it.`,
		Example: `  meridian faults remove delay:eu-west-1,us-east-1
  meridian faults remove throttle`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.Trim(args[0], "./") == "" { // not usable as a segment of a URL path
				return missingArgs(cmd)
			}
			return a.preferGateway(cmd.Context(), func(api *controlapi.Client) error {
				removed, err := api.RemoveFault(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				a.note("removed: %s", removed.Text)
				return a.show(removed, "")
			})
		},
	})
}

func (a *app) listFaults(ctx context.Context) (list []controlapi.Fault, err error) {
	err = a.preferGateway(ctx, func(api *controlapi.Client) (err error) {
		list, err = api.Faults(ctx)
		return err
	})
	return list, err
}

// showNetworkFaults prints the network faults in list if -o json is set, and nothing otherwise.
func (a *app) showNetworkFaults(list []controlapi.Fault) error {
	network := []fault.Rule{}
	for _, f := range list {
		if f.IsNetwork() {
			network = append(network, f.Rule)
		}
	}
	return a.show(network, "")
}

// faultTargets returns the Regions or nodes of the faults in list that have the given kind.
func faultTargets(list []controlapi.Fault, kind fault.Kind) []string {
	names := []string{}
	for _, f := range list {
		if f.Kind == kind {
			names = append(names, f.A)
		}
	}
	return names
}
