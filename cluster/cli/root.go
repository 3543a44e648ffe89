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
	var showVersion bool
	root := &cobra.Command{
		Use:   "meridian",
		Short: "A multi-Region key service with the AWS KMS API and fault injection",
		Long: `Meridian is a local AWS KMS with several Regions and fault injection. Use it to test your
application, to study multi-Region keys, or to run a cluster.`,
		Example: `  meridian serve
  eval "$(meridian env)"    # in another terminal
  aws kms create-key --multi-region`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return a.printVersion()
			}
			return cmd.Help()
		},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			// Record whether this command shuts down by itself after a signal. Others get a time limit.
			a.handlesSignal.Store(handlesSignal(cmd))
			if err := a.applyGlobalFlags(cmd, output); err != nil {
				return err
			}
			return checkNumericFlags(cmd)
		},
	}
	root.SetFlagErrorFunc(badFlag)
	root.Flags().BoolVar(&showVersion, "version", false, "print the Meridian version")
	root.PersistentFlags().StringVar(&a.data, "data", process.DefaultDataDir, "data directory of the cluster")
	root.PersistentFlags().StringVar(&a.endpoint, "endpoint", "", endpointUsage)
	root.PersistentFlags().StringVarP(&output, "output", "o", output, "output format: text or json")
	a.addCommands(root)
	forEachCommand(root, func(cmd *cobra.Command) {
		acceptDaysInDurations(cmd)
		acceptFlagSynonyms(cmd)
		a.addCompletion(cmd)
	})
	a.setRootHelp(root)
	a.addBashCompletionShim(root)
	return root
}

// applyGlobalFlags validates the flags that every command accepts, and selects the output format.
func (a *app) applyGlobalFlags(cmd *cobra.Command, output string) error {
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
	return nil
}

// addCommands adds the top-level commands to root, in the groups that the help shows.
func (a *app) addCommands(root *cobra.Command) {
	root.AddGroup(
		&cobra.Group{ID: "test", Title: "Test your application:"},
		&cobra.Group{ID: "study", Title: "Study multi-Region keys:"},
		&cobra.Group{ID: "run", Title: "Run a cluster:"},
		&cobra.Group{ID: "check", Title: "Test Meridian or another emulator:"},
		&cobra.Group{ID: "part", Title: "Individual processes (normally started by other commands):"},
	)
	add := func(group string, commands ...*cobra.Command) {
		for _, c := range commands {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(
		"test",
		a.serve(),
		a.envCommand(),
		a.awsConfig(),
		a.seedCommand(),
		a.rule(),
		a.calls(),
		a.faults(),
		a.heal(),
		a.reset(),
		a.throttle(),
		a.eventualConsistency(),
		a.clock(),
		a.explore(),
		a.console(),
		a.explain(),
		a.audit(),
		a.identityCommand(),
		a.share(),
		a.xksProxy(),
		a.hsms(),
	)
	add(
		"study",
		a.scenario(),
		a.keys(),
		a.describe(),
		a.diff(),
		a.events(),
		a.lag(),
		a.partition(),
		a.delay(),
		a.drop(),
		a.duplicate(),
		a.sync(),
		a.loss(),
		a.fence(),
		a.forcePromote(),
	)
	add(
		"run",
		a.up(),
		a.down(),
		a.status(),
		a.doctor(),
		a.start(),
		a.stop(),
		a.restart(),
		a.kill(),
		a.pause(),
		a.resume(),
		a.logs(),
		a.metrics(),
		a.profile(),
		a.verify(),
		a.unseal(),
		a.addNode(),
		a.removeNode(),
		a.replace(),
		a.invite(),
		a.join(),
		a.token(),
		a.backup(),
		a.keyring(),
		a.restore(),
		a.recoverRegion(),
	)
	add(
		"check",
		a.compare(),
		a.sim(),
		a.chaos(),
		a.record(),
		a.check(),
		a.bench(),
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
}

// forEachCommand calls visit for cmd and all commands below it.
func forEachCommand(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		forEachCommand(sub, visit)
	}
}
