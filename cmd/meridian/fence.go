package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
)

func (a *app) fence() *cobra.Command {
	var lost, force bool
	cmd := &cobra.Command{
		Use:   "fence REGION --lost",
		Short: "Declare that a Region will never return",
		Long: `Declares that a Region WILL NEVER RETURN. The other Regions stop waiting for its members of multi-Region keys, so rotations and
deletions can finish.

--lost confirms it. IF THE REGION RETURNS ALL THE SAME, its members of these keys are replicas again, with their aliases, tags,
policies and grants. The primary then takes over key material that only this Region had, so that its ciphertexts can be decrypted.
IF IT NEVER RETURNS, WHAT WAS ENCRYPTED UNDER SUCH MATERIAL IS LOST.

The command prints each key with its version before and after, and then the keys that have no primary now: choose one with
` + "`meridian force-promote`" + `. The event log has an event MemberFenced for each key.
Nothing is done while a node of the Region still answers. You may run the command again. Exit code 3: a Region did not answer.`,
		Example: `  meridian fence ap-southeast-2 --lost
  meridian fence us-east-1 --lost -o json | jq -r '.headless[]'`,
		Args:              exactly(1),
		ValidArgsFunction: a.targets(false),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !lost {
				return fmt.Errorf("%w: this is for a Region that will never return: say --lost", cluster.ErrUsage)
			}
			c, err := a.open()
			if err != nil {
				return err
			}
			f, err := c.FenceLost(cmd.Context(), args[0], force)
			if err != nil && !errors.Is(err, cluster.ErrUnknown) {
				return err
			}
			var text strings.Builder
			for _, k := range f.Keys {
				fmt.Fprintf(&text, "%s fenced %s -> %s\n", k.Key, k.Before, k.After)
			}
			for _, k := range f.Headless {
				fmt.Fprintf(&text, "%s has its primary in %s\n", k, f.Lost)
			}
			if len(f.Keys)+len(f.Headless) == 0 && err == nil && !a.json {
				a.note("no other Region waits for %s", f.Lost)
			}
			if len(f.Headless) > 0 && !a.json {
				defer a.note("choose a new primary for each: `meridian force-promote KEY --region REGION --accept-data-loss`")
			}
			return errors.Join(a.show(f, text.String()), err)
		},
	}
	cmd.Flags().BoolVar(&lost, "lost", false, "the Region will never return")
	cmd.Flags().BoolVar(&force, "force", false, "although a node of it answers")
	return cmd
}
