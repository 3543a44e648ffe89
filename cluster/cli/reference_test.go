package cli

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

const cliReferenceIntro = `# CLI reference

<!-- Generated from the commands' help. Run: go test ./cluster/cli -run TestCLIReference -update -->

This page contains the help text of every meridian command. The commands operate a Meridian cluster and are not part of
AWS KMS; to call the KMS API, use the AWS CLI or an SDK. See also [exit codes](troubleshooting.md#exit-codes) and
[JSON output](formats.md#json-output).

Every command accepts these flags:

`

// TestCLIReference checks that docs/cli.md matches the command tree.
func TestCLIReference(t *testing.T) {
	const page = "../../docs/cli.md"
	want := cliReference(&app{out: io.Discard, err: io.Discard, env: func(string) string { return "" }})
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/cli.md is out of date: run `go test ./cluster/cli -run TestCLIReference -update`")
	}
}

// cliReference renders an index of the commands by group, followed by each command's help.
func cliReference(a *app) string {
	root := a.root()
	var index, details strings.Builder
	for _, group := range slices.Concat(root.Groups(), []*cobra.Group{{Title: "Other commands:"}}) {
		title := strings.TrimSuffix(group.Title, ":")
		fmt.Fprintf(&index, "\n| %s | |\n|---|---|\n", title)
		fmt.Fprintf(&details, "\n## %s\n", title)
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && cmd.IsAvailableCommand() {
				fmt.Fprintf(&index, "| [%s](#meridian-%[1]s) | %s |\n", cmd.Name(), cmd.Short)
				writeCommandHelp(&details, a, cmd)
			}
		}
	}
	return cliReferenceIntro + "```text\n" + root.PersistentFlags().FlagUsages() + "```\n" + index.String() + details.String()
}

// writeCommandHelp renders the help of cmd and its subcommands. Help is preformatted text, so it
// goes into a code block.
func writeCommandHelp(w io.Writer, a *app, cmd *cobra.Command) {
	fmt.Fprintf(w, "\n### %s\n\n%s.\n\n```text\n%s\n", cmd.CommandPath(), cmd.Short, cmd.UseLine())
	for _, section := range []struct{ title, text string }{
		{"", cmd.Long},
		{"", flagHelp(cmd, a.traits[cmd].flagGroups)},
		{"Examples:\n", cmd.Example},
	} {
		if section.text != "" {
			fmt.Fprintf(w, "\n%s%s\n", section.title, strings.TrimRight(section.text, "\n"))
		}
	}
	fmt.Fprint(w, "```\n")
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			writeCommandHelp(w, a, sub)
		}
	}
}
