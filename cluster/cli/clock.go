package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) clock() *cobra.Command {
	status := &cobra.Command{
		Use:   "status",
		Short: "Show each Region's time and its next scheduled action",
		Example: `  meridian clock status
  meridian clock status -o json | jq -r '.regions[].next.time'`,
		Args: exactly(0),
		RunE: with(a.client, a.clockStatus),
	}
	cmd := &cobra.Command{
		Use:   "clock",
		Short: "Show or advance the Regions' clock",
		Long: `Shows or advances Region time, the clock behind key deletion, automatic rotation, expiry and
every date in an API response. Request signatures and log lines use the system clock.
Time never goes back. AWS KMS has no equivalent.`,
		Example: `  meridian clock status
  meridian clock advance 30d`,
		Args: exactly(0),
		RunE: with(a.client, a.clockStatus),
	}
	cmd.AddCommand(status, a.clockAdvance())
	return cmd
}

func (a *app) clockStatus(ctx context.Context, c *client.Client, _ []string) error {
	clocks, unreachable := c.Clock(ctx)
	return errors.Join(a.show(clocks, clocks.Text()), a.unreachableError(unreachable))
}

func (a *app) clockAdvance() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "advance TIME",
		Short: "Advance the clock of every Region",
		Long: `Advances the clock of every Region, stopping at each scheduled deletion, rotation or expiry. At
each stop, the command waits up to ten seconds for the action to complete and replicate, and
prints it. An unreachable Region is reported, with exit code 3, and catches up when it returns.

TIME is a duration in days, hours, minutes and seconds, such as 30d, 1h30m or 7d12h.`,
		Example: `  meridian clock advance 30d
  meridian clock advance 1h30m -o json`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := cluster.ParseSpan(args[0])
			if err != nil {
				return err
			}
			c, err := a.open()
			if err != nil {
				return err
			}
			due := []view.DueEvent{}
			err = c.AdvanceClock(cmd.Context(), d, func(f view.DueEvent) error {
				if a.json {
					due = append(due, f)
					return nil
				}
				_, err := fmt.Fprint(a.out, f.Text())
				return err
			})
			if err == nil {
				a.note("Region time is now %s ahead of the system clock", view.FormatSeconds(c.File.ClockOffsetSeconds))
			}
			if a.json {
				err = errors.Join(a.printJSON(advanceResult{c.File.ClockOffsetSeconds, due}), err)
			}
			return err
		},
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { // pflag parses a negative duration such as -1d as a flag
		if strings.ContainsAny(err.Error(), "0123456789") && strings.Contains(err.Error(), "shorthand") {
			_, negativeErr := cluster.ParseSpan("-")
			return negativeErr
		}
		return cmd.Root().FlagErrorFunc()(cmd, err)
	})
	return cmd
}

// advanceResult is the JSON output of `clock advance`.
type advanceResult struct {
	OffsetSeconds int64           `json:"offsetSeconds"`
	Due           []view.DueEvent `json:"due"`
}
