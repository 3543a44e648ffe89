package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// commands builds `meridian commands`, which lists all commands by group.
func (a *app) commands() *cobra.Command {
	return &cobra.Command{
		Use:     "commands",
		Short:   "List all commands by group",
		Long:    "Lists all commands by group.",
		Example: `  meridian commands`,
		Args:    exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			root := cmd.Root()
			for _, g := range append(root.Groups(), &cobra.Group{Title: "Other commands:"}) {
				fmt.Fprintln(a.out, g.Title)
				for _, c := range root.Commands() {
					if c.GroupID == g.ID && c.IsAvailableCommand() {
						fmt.Fprintf(a.out, "  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
					}
				}
				fmt.Fprintln(a.out)
			}
			return nil
		},
	}
}
