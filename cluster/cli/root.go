package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
)

// root builds the command tree.
func (a *app) root() *cobra.Command {
	output := "text"
	root := &cobra.Command{
		Use:   "meridian",
		Short: "A multi-Region key service with the AWS KMS API and fault injection",
		Long: `Meridian is a multi-Region key service with the AWS KMS API. It runs as a cluster of processes,
with one Raft group of nodes per Region. You can kill or pause nodes and partition Regions.

Results go to stdout and progress messages to stderr. Exit codes: 0 success, 1 failure, 2 usage
error, 3 timeout or unknown outcome.`,
		Example: `  meridian up --detach
  eval "$(meridian env)"
  aws kms create-key --multi-region`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          exactly(0),
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			a.handlesSignal.Store(handlesSignal(cmd))
			if output != "text" && output != "json" {
				return fmt.Errorf("%w: invalid output format %s: must be text or json", cluster.ErrUsage, output)
			}
			if a.data == "" { // an empty path would select the working directory
				return fmt.Errorf("%w: --data must not be empty", cluster.ErrUsage)
			}
			if err := a.checkEndpointFlag(cmd); err != nil {
				return err
			}
			a.json = output == "json"
			return checkNumbers(cmd)
		},
	}
	root.SetFlagErrorFunc(badFlag)
	root.PersistentFlags().StringVar(&a.data, "data", process.DefaultDataDir, "data directory of the cluster")
	root.PersistentFlags().StringVar(&a.endpoint, "endpoint", "", endpointUsage)
	root.PersistentFlags().StringVarP(&output, "output", "o", output, "output format: text or json")
	root.AddGroup(
		&cobra.Group{ID: "run", Title: "Cluster management:"},
		&cobra.Group{ID: "look", Title: "Inspection and testing:"},
		&cobra.Group{ID: "break", Title: "Fault injection and recovery:"},
		&cobra.Group{ID: "part", Title: "Individual processes (normally started by other commands):"},
	)
	add := func(group string, commands ...*cobra.Command) {
		for _, c := range commands {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(
		"run",
		a.up(),
		a.serve(),
		a.down(),
		a.start(),
		a.stop(),
		a.restart(),
		a.unseal(),
		a.addNode(),
		a.removeNode(),
		a.invite(),
		a.join(),
		a.token(),
		a.backup(),
		a.keyring(),
		a.restore(),
		a.identityCommand(),
		a.share(),
		a.xksProxy(),
		a.hsms(),
		a.envCommand(),
		a.awsConfig(),
		a.doctor(),
		a.seedCommand(),
	)
	add(
		"look",
		a.status(),
		a.console(),
		a.lag(),
		a.loss(),
		a.events(),
		a.describe(),
		a.diff(),
		a.explain(),
		a.logs(),
		a.audit(),
		a.metrics(),
		a.profile(),
		a.bench(),
		a.verify(),
		a.faults(),
		a.calls(),
		a.sim(),
		a.scenario(),
		a.compare(),
		a.record(),
		a.check(),
	)
	add(
		"break",
		a.kill(),
		a.pause(),
		a.resume(),
		a.replace(),
		a.recoverRegion(),
		a.fence(),
		a.forcePromote(),
		a.partition(),
		a.delay(),
		a.drop(),
		a.duplicate(),
		a.rule(),
		a.heal(),
		a.reset(),
		a.sync(),
		a.throttle(),
		a.eventualConsistency(),
		a.clock(),
		a.chaos(),
		a.explore(),
	)
	add(
		"part",
		a.node(),
		a.front(),
		a.supervise(),
		a.holder(),
		a.baseline(),
	)
	root.AddCommand(a.commands(), a.versionCommand())
	acceptDays(root)
	a.setRootHelp(root)
	a.addBashCompletionShim(root)
	return root
}
