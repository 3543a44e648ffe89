package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// commonCommands names the commands that `meridian --help` shows, in the order in which users need them. Each appears
// in its own group, as in `meridian commands`, which lists all commands.
func commonCommands() []string {
	return []string{
		"up", "env", "status", "kill", "start", "down",
		"chaos", "record", "check",
		"scenario", "console", "partition", "lag", "keys", "describe", "events",
		"serve", "rule", "calls", "faults", "heal", "clock", "explore",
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
		for _, group := range root.Groups() {
			var lines strings.Builder
			for _, name := range commonCommands() {
				c, _, err := root.Find([]string{name})
				if err == nil && c.GroupID == group.ID {
					fmt.Fprintf(&lines, "  %-10s %s\n", c.Name(), c.Short)
				}
			}
			if lines.Len() > 0 {
				fmt.Fprintf(a.out, "\n%s\n%s", group.Title, lines.String())
			}
		}
		fmt.Fprintf(a.out, "\nGetting started:\n%s\n\n%s", root.Example, rootHelpFooter)
	})
}

const rootHelpFooter = "Commands find a cluster in .meridian or on port 4566; use --data or --endpoint for any other.\n" +
	"Exit codes: 0 success, 1 failure, 2 usage error, 3 timeout or unknown outcome.\n" +
	"Run `meridian commands` to list all commands, or `meridian COMMAND --help` for details.\n"
