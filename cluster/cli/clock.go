package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func (a *app) clock() *cobra.Command {
	status := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "status",
		Short: "Show each Region's time and its next scheduled action",
		Example: `  meridian clock status
  meridian clock status -o json | jq -r '.regions[].next.time'`,
		Args: exactly(0),
		RunE: a.withControlPlane(a.clockStatus),
	})
	cmd := a.declare(traits{readOnly: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "clock",
		Short: "Show or advance the Regions' clock",
		Long: `Shows or advances Region time, the clock behind key deletion, automatic rotation, expiry and
every date in an API response. Request signatures and log lines use the system clock.
Only a reset turns the clock back. AWS KMS has no equivalent.`,
		Example: `  meridian clock status
  meridian clock advance 30d`,
		Args: exactly(0),
		RunE: a.withControlPlane(a.clockStatus),
	})
	cmd.AddCommand(status, a.clockAdvance())
	return cmd
}

func (a *app) clockStatus(ctx context.Context, api *controlapi.Client, _ []string) error {
	var now controlapi.RegionClocks
	if err := api.Do(ctx, http.MethodGet, "/clock/regions", nil, &now); err != nil {
		return err
	}
	return errors.Join(a.show(now.Clocks, now.Text()), a.unreachableError(now.Unreachable))
}

func (a *app) clockAdvance() *cobra.Command {
	cmd := a.declare(traits{wait: waitInCluster(waitcause.Delivered)}, &cobra.Command{
		Use:   "advance TIME",
		Short: "Advance the clock of every Region",
		Long: `Advances the clock of every Region, stopping at each scheduled deletion, rotation or expiry. At
each stop, the command waits up to ten seconds for the action to complete and replicate. It then
prints all of them. An unreachable Region is reported, with exit code 3, and catches up when it returns.
If it has a voter on another machine and is not fenced, the clock does not move without it.

TIME is a duration in days, hours, minutes and seconds, such as 30d, 1h30m or 7d12h.`,
		Example: `  meridian clock advance 30d
  meridian clock advance 1h30m -o json`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := operate.ParseSpan(args[0]); err != nil {
				return err
			}
			return a.advanceClock(cmd.Context(), args[0])
		},
	})
	// pflag takes a negative duration such as -1d for unknown shorthand flags. Report it as a bad duration.
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		text := err.Error()
		isNegativeDuration := strings.Contains(text, "shorthand") && strings.ContainsAny(text, "0123456789")
		if isNegativeDuration {
			_, mustBePositive := operate.ParseSpan("-1d") // any negative duration gives the same error
			return mustBePositive
		}
		return cmd.Root().FlagErrorFunc()(cmd, err)
	})
	return cmd
}

// advanceClock moves the cluster's adjustable clock ("Region time") forward, and prints the deletions,
// rotations and expiries that became due. If the clock moved but the request then failed, it prints those
// events and still returns the error.
func (a *app) advanceClock(ctx context.Context, by string) error {
	api, err := a.controlPlane(ctx)
	if err != nil {
		return err
	}
	var clock controlapi.Clock
	err = api.Do(ctx, http.MethodPost, "/clock/advance", controlapi.Advance{By: by}, &clock)
	failure, _ := errors.AsType[*controlapi.Error](err)
	switch {
	case failure != nil && failure.Clock != nil: // the error reports how far the clock got
		clock = *failure.Clock
	case err != nil:
		return err
	case clock.Warning != "": // a Region is down, and will catch up when it starts
		err = fmt.Errorf("%w: %s", operate.ErrUnknown, clock.Warning)
	}
	var text strings.Builder
	for _, e := range clock.Due {
		text.WriteString(e.Text())
	}
	due := append([]view.DueEvent{}, clock.Due...) // never nil, so that JSON shows [] instead of null
	result := advanceResult{clock.OffsetSeconds, due}
	err = errors.Join(a.show(result, text.String()), err)
	if err != nil {
		return err
	}
	a.note("Region time is now %s ahead of the system clock", view.FormatSeconds(clock.OffsetSeconds))
	return nil
}

// advanceResult is the JSON output of `clock advance`.
type advanceResult struct {
	OffsetSeconds int64           `json:"offsetSeconds"`
	Due           []view.DueEvent `json:"due"`
}
