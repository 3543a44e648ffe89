package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
)

// root builds the command tree.
func (a *app) root() *cobra.Command {
	output := "text"
	root := &cobra.Command{
		Use:   "meridian",
		Short: "A multi-Region key service to use, to break and to study",
		Long: `Meridian is a key service with the API of AWS KMS. It runs on this machine as a cluster of processes: several Regions,
each a group of nodes that agree by Raft. You can kill and pause the nodes, and cut the Regions off from each other.

Results go to stdout, progress goes to stderr. Exit codes: 0 done, 1 failed, 2 wrong usage, 3 unknown or out of time.`,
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
				return fmt.Errorf("%w: -o %s is neither text nor json", cluster.ErrUsage, output)
			}
			if a.data == "" { // an empty path would select the working directory
				return fmt.Errorf("%w: --data names no folder", cluster.ErrUsage)
			}
			a.json = output == "json"
			return checkNumbers(cmd)
		},
	}
	root.SetFlagErrorFunc(badFlag)
	root.PersistentFlags().StringVar(&a.data, "data", process.DefaultFolder, "the folder of the cluster")
	root.PersistentFlags().StringVarP(&output, "output", "o", output, "text or json")
	root.AddGroup(
		&cobra.Group{ID: "run", Title: "Run a cluster:"},
		&cobra.Group{ID: "look", Title: "Look into it:"},
		&cobra.Group{ID: "break", Title: "Break it and mend it:"},
		&cobra.Group{ID: "part", Title: "Parts of a cluster (started by up, or by hand):"},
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
		a.heal(),
		a.sync(),
		a.clock(),
		a.chaos(),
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
	a.setRootHelp(root)
	a.addBashCompletionShim(root)
	return root
}

// with returns a cobra RunE function that opens a cluster or client and passes it to do.
func with[C any](open func() (C, error), do func(context.Context, C, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := open()
		if err != nil {
			return err
		}
		return do(cmd.Context(), c, args)
	}
}

// findKey opens the cluster and resolves a key ID, alias or ARN. It rejects a malformed name before
// contacting any node.
func (a *app) findKey(ctx context.Context, name string, regions []string) (c *client.Client, key client.KeyName, err error) {
	if err := client.CheckKeyName(name); err != nil {
		return nil, key, err
	}
	if c, err = a.client(); err == nil {
		key, err = c.FindKey(ctx, name, regions)
	}
	return c, key, err
}

// openWithKeyFilter opens the cluster for a command with an optional --key filter. If *name is set,
// it is replaced with the key's ID.
func (a *app) openWithKeyFilter(ctx context.Context, name *string, regions []string) (*client.Client, error) {
	if *name == "" {
		return a.client()
	}
	c, key, err := a.findKey(ctx, *name, regions)
	*name = key.ID
	return c, err
}

// show prints a command's result: v if -o json is set, otherwise text.
func (a *app) show(v any, text string) error {
	if a.aborted() {
		return context.Canceled
	}
	if a.json {
		return a.printJSON(v)
	}
	_, err := fmt.Fprint(a.out, text)
	return err
}

// showLine is like show for one item of a stream: it prints JSON on a single line.
func (a *app) showLine(v any, text string) error {
	if a.json {
		return json.NewEncoder(a.out).Encode(v)
	}
	_, err := fmt.Fprint(a.out, text)
	return err
}

// printJSON writes a value as indented JSON.
func (a *app) printJSON(v any) error {
	if a.aborted() {
		return context.Canceled
	}
	e := json.NewEncoder(a.out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// targets returns a shell completion function for Region and node names, including REGION/leader if
// leader is set.
func (a *app) targets(leader bool) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		c, err := a.open()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var names []string
		for _, r := range c.File.Regions {
			names = append(names, r.Name)
			if leader {
				names = append(names, r.Name+"/leader")
			}
			for _, n := range r.Nodes {
				names = append(names, n.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
