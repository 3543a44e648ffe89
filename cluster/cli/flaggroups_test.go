package cli

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// TestLongFlagListsAreGrouped checks that the help shows each flag once, and that no list of flags is long.
func TestLongFlagListsAreGrouped(t *testing.T) {
	const maxFlags = 24
	exists := map[string]bool{}
	a := &app{out: io.Discard, err: io.Discard}
	forEachCommand(a.root(), func(cmd *cobra.Command) {
		groups := a.traits[cmd].flagGroups
		help := flagHelp(cmd, groups)
		listed := map[string]int{}
		for section := range strings.SplitSeq(help, "\n\n") {
			flags := flagInHelp.FindAllStringSubmatch(section, -1)
			if len(flags) > maxFlags {
				t.Errorf("%s lists %d flags under one heading: see flagGroups", cmd.CommandPath(), len(flags))
			}
			for _, flag := range flags {
				listed[flag[1]]++
			}
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			exists[f.Name] = exists[f.Name] || groups != nil
			if !f.Hidden && listed[f.Name] != 1 {
				t.Errorf("%s lists --%s %d times", cmd.CommandPath(), f.Name, listed[f.Name])
			}
		})
	})
	for _, group := range append(clusterFlagGroups(), chaosFlagGroups()...) {
		for _, name := range group.flags {
			if !exists[name] {
				t.Errorf("%q lists --%s, which does not exist", group.title, name)
			}
		}
	}
}

var flagInHelp = regexp.MustCompile(`(?m)^  (?:-\w,|   ) --([\w-]+)`)

func TestUnlistedFlagComesLast(t *testing.T) {
	chaos, _, err := (&app{out: io.Discard, err: io.Discard}).root().Find([]string{"chaos"})
	if err != nil {
		t.Fatal(err)
	}
	chaos.Flags().Bool("unlisted", false, "")
	_, rest, _ := strings.Cut(flagHelp(chaos, chaosFlagGroups()), "\nOther flags:\n")
	if !strings.Contains(rest, "--unlisted") || strings.Contains(rest, "--seed") {
		t.Errorf("other flags:\n%s", rest)
	}
}
