package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// commonCommands returns the commands shown by `meridian --help`. `meridian commands` lists all of
// them.
func commonCommands() []string {
	return []string{
		"up", "down", "status", "env", "kill", "start", "partition", "delay", "heal", "lag", "describe", "events", "clock", "verify",
	}
}

// setRootHelp replaces the root command's help with a summary that fits on one screen. Subcommands
// keep cobra's default help.
func (a *app) setRootHelp(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd.HasParent() {
			help(cmd, args)
			return
		}
		fmt.Fprintf(a.out, "%s\n\nGetting started:\n%s\n\nCommon commands:\n", root.Long, root.Example)
		for _, name := range commonCommands() {
			if c, _, err := root.Find([]string{name}); err == nil {
				fmt.Fprintf(a.out, "  %-10s %s\n", c.Name(), c.Short)
			}
		}
		fmt.Fprint(a.out, "\nRun `meridian commands` to list all commands, or `meridian COMMAND --help` for details.\n")
	})
}
