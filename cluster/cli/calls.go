package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) calls() *cobra.Command {
	var filter rules.Filter
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "calls",
		Short: "List the KMS requests that the gateway received",
		Long: `Lists the latest 10,000 KMS requests, oldest first, and with --account also that account's older
ones that the log still has. Each retry of an SDK is a separate line. The log is kept in memory, and
a reset or a restart of the gateway clears it. If a listed request failed, the last line is the
command that explains the latest failure.`,
		Example: `  meridian calls
  meridian calls --operation Decrypt -o json | jq '.calls | length'`,
		Args: exactly(0),
		RunE: a.withControl(func(ctx context.Context, api *controlapi.Client, _ []string) error {
			log, err := api.Calls(ctx, filter)
			if err != nil {
				return err
			}
			if log.Dropped > 0 {
				dropped := view.Count(int(log.Dropped), "older request")
				a.note("the list is incomplete: the log has dropped up to %s", dropped)
			}
			if len(log.Calls) == 0 && !a.json {
				a.note("no matching requests")
				return nil
			}
			var hint string
			for _, c := range slices.Backward(log.Calls) {
				if c.Failed() {
					hint = fmt.Sprintf("next: %s explain %d\n", a.commandPrefix(), c.Seq)
					break
				}
			}
			return a.show(log, callTable(log.Calls)+hint)
		}),
	})
	f := cmd.Flags()
	f.StringVar(&filter.Account, "account", "", "show only callers from this account")
	f.StringVar(&filter.Operation, "operation", "", "show only this operation")
	f.StringVar(&filter.Region, "region", "", "show only requests to this Region")
	f.Uint64Var(&filter.After, "after", 0, "show only requests after this sequence number")
	return cmd
}

func callTable(calls []rules.Call) string {
	return view.Table(func(row func(string, ...any)) {
		row("SEQ\tTIME\tREGION\tACCOUNT\tOPERATION\tRESULT\tINJECTED\tLATENCY\tKEY")
		for _, c := range calls {
			row("%d\t%s\t%s\t%s\t%s\t%s\t%s\t%.1fms\t%s",
				c.Seq, c.Time.Format("15:04:05.000"), c.Region, cmp.Or(c.Account, "-"), c.Operation,
				callResult(c), cmp.Or(string(c.Injected), "-"), c.LatencyMs, cmp.Or(c.KeyID, c.ImpliedKey, "-"))
		}
	})
}

func callResult(c rules.Call) string {
	if c.Status == 0 && c.Seq > 0 { // the audit log has no statuses
		return "no response"
	}
	return cmp.Or(c.Error, strconv.Itoa(cmp.Or(c.Status, http.StatusOK)))
}
