package cli

import (
	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/compare/bench"
)

// baselineName is the name of the minimal server that benchmarks compare against. It is both a
// command name and the default of bench --against.
const baselineName = "floor"

func (a *app) baseline() *cobra.Command {
	return a.declare(traits{handlesSignal: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   baselineName,
		Short: "Run the baseline server for bench until stdin is closed",
		Args:  exactly(0),
		RunE:  func(cmd *cobra.Command, _ []string) error { return bench.ServeBaseline(cmd.InOrStdin(), a.out) },
	})
}
