package cli

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A commandList is what a list of commands shows.
type commandList struct {
	titles  []string          // of its groups, in order
	groupOf map[string]string // the title above each command
}

// parseCommandList reads a list whose lines match entry, which captures either a group's title or a command's name.
func parseCommandList(text string, entry *regexp.Regexp) commandList {
	list := commandList{groupOf: map[string]string{}}
	var current string
	for _, match := range entry.FindAllStringSubmatch(text, -1) {
		title, command := match[1], match[2]
		if title != "" {
			current = title
			list.titles = append(list.titles, title)
			continue
		}
		list.groupOf[command] = current
	}
	return list
}

// TestCommandListsAgree checks that `meridian --help`, `meridian commands` and docs/cli.md begin with the README's
// three uses, and have each command in the same group.
func TestCommandListsAgree(t *testing.T) {
	newApp := func(out io.Writer) *app {
		return &app{out: out, err: io.Discard, env: func(string) string { return "" }}
	}
	printed := func(arg string) commandList {
		var out strings.Builder
		root := newApp(&out).root()
		root.SetArgs([]string{arg})
		if err := root.Execute(); err != nil {
			t.Fatal(err)
		}
		text, _, _ := strings.Cut(out.String(), "Getting started:")
		return parseCommandList(text, regexp.MustCompile(`(?m)^(\S.*):$|^  (\S+) `))
	}
	reference := cliReference(newApp(io.Discard)) // TestCLIReference compares it with the page
	lists := map[string]commandList{
		"--help":   printed("--help"),
		"commands": printed("commands"),
		"cli.md":   parseCommandList(reference, regexp.MustCompile(`(?m)^## (.+)$|^### meridian (\S+)$`)),
	}

	uses := []string{"Run a cluster", "Run chaos and consistency tests", "Study multi-Region keys"}
	for name, list := range lists {
		if len(list.titles) < len(uses) || !slices.Equal(list.titles[:len(uses)], uses) {
			t.Errorf("%s has the groups %q, want %q first", name, list.titles, uses)
		}
		if len(list.groupOf) == 0 {
			t.Errorf("%s lists no command", name)
		}
		for command, group := range list.groupOf {
			if want := lists["commands"].groupOf[command]; group != want {
				t.Errorf("%s has %s under %q, but `meridian commands` has it under %q", name, command, group, want)
			}
		}
	}
}
