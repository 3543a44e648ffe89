package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func (a *app) profile() *cobra.Command {
	duration := 10 * time.Second
	cmd := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "profile NODE " + strings.Join(adminapi.Profiles(), "|"),
		Short: "Profile a running node",
		Long: `Writes a Go runtime profile of a running node to stdout, for ` + "`go tool pprof`" + ` or, for a trace,
` + "`go tool trace`" + `. Profiles contain function names and counts, but no user data.`,
		Example: `  meridian profile us-east-1/leader cpu --for 30s > cpu.pprof && go tool pprof -top cpu.pprof
  meridian profile us-east-1/2 heap > heap.pprof
  meridian profile us-east-1/2 goroutine > goroutines.pprof`,
		Args:              exactly(2),
		ValidArgsFunction: a.completeTargets(noderole.Leader, noderole.Follower),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, ok := a.terminal(); ok {
				return fmt.Errorf("%w: cannot print a binary profile to a terminal: redirect the output with > FILE",
					operate.ErrUsage)
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			return c.Profile(cmd.Context(), args[0], args[1], duration, a.rawOut)
		},
	})
	cmd.Flags().DurationVar(&duration, "for", duration,
		fmt.Sprintf("duration of a cpu or trace profile, from 1s to %ds", adminapi.MaxProfileSeconds))
	return cmd
}
