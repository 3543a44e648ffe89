package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// job is a section of `meridian --help`: something that users come to do, with the commands that
// they need first. `meridian commands` lists all commands.
type job struct {
	title    string
	commands []string
}

func jobs() []job {
	return []job{
		{"Run a cluster", []string{"up", "env", "status", "kill", "start", "down"}},
		{"Run chaos and consistency tests", []string{"chaos", "record", "check"}},
		{"Study multi-Region keys", []string{"scenario", "console", "partition", "lag", "keys", "describe", "events"}},
		{"Test your application", []string{"serve", "rule", "calls", "faults", "heal", "clock", "explore"}},
	}
}

// setRootHelp replaces the root command's help with a summary of the most common commands.
func (a *app) setRootHelp(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd.HasParent() {
			help(cmd, args)
			return
		}
		fmt.Fprintln(a.out, root.Long)
		for _, j := range jobs() {
			fmt.Fprintf(a.out, "\n%s:\n", j.title)
			for _, name := range j.commands {
				if c, _, err := root.Find([]string{name}); err == nil {
					fmt.Fprintf(a.out, "  %-10s %s\n", c.Name(), c.Short)
				}
			}
		}
		fmt.Fprintf(a.out, "\nGetting started:\n%s\n\n%s", root.Example, rootHelpFooter)
	})
}

const rootHelpFooter = "Commands find a cluster in .meridian or on port 4566; use --data or --endpoint for any other.\n" +
	"Exit codes: 0 success, 1 failure, 2 usage error, 3 timeout or unknown outcome.\n" +
	"Run `meridian commands` to list all commands, or `meridian COMMAND --help` for details.\n"
