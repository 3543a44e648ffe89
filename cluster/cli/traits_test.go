package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestCommandWithoutTraitsIsSafe(t *testing.T) {
	a := &app{out: io.Discard, err: io.Discard, env: func(string) string { return "" }}
	root := a.root()
	status, _, err := root.Find([]string{"status"})
	kmstest.OK(t, err)
	for _, parent := range []*cobra.Command{root, status} {
		parent.AddCommand(&cobra.Command{Use: "new", Run: func(*cobra.Command, []string) {}})
	}
	run := func(line string) error {
		_, err := a.execute(t.Context(), root, strings.Fields(line))
		return err
	}

	for line, want := range map[string]bool{"new": true, "status new": true, "status --data " + t.TempDir(): false} {
		a.changes = !want
		_ = run(line) // status finds no cluster
		if a.changes != want {
			t.Errorf("%s: changes = %t, want %t", line, a.changes, want)
		}
	}
	err = run("new --endpoint http://127.0.0.1:1")
	if !errors.Is(err, operate.ErrUsage) || !strings.Contains(err.Error(), "does not work over HTTP") {
		t.Errorf("new --endpoint returned %v, want a usage error about HTTP", err)
	}
}

func TestTraitsDependOnTheCommandLine(t *testing.T) {
	for _, c := range []struct {
		line                 string
		changes, untilSignal bool
	}{
		{line: "status"},
		{line: "status --watch", untilSignal: true},
		{line: "events"},
		{line: "events --follow", untilSignal: true},
		{line: "up", untilSignal: true},
		{line: "up --detach"},
		{line: "reset", changes: true},
		{line: cobra.ShellCompRequestCmd},
	} {
		a := &app{env: func(string) string { return "" }}
		root := a.root()
		root.AddCommand(&cobra.Command{Use: cobra.ShellCompRequestCmd}) // as Execute does
		cmd, flags, err := root.Find(strings.Fields(c.line))
		kmstest.OK(t, err)
		kmstest.OK(t, cmd.ParseFlags(flags))

		if got := a.changesServer(cmd, nil); got != c.changes {
			t.Errorf("%s: changesServer = %t, want %t", c.line, got, c.changes)
		}
		if got := a.runsUntilSignal(cmd); got != c.untilSignal {
			t.Errorf("%s: runsUntilSignal = %t, want %t", c.line, got, c.untilSignal)
		}
	}
}

func TestHelpWithoutFlagGroupsListsSubcommands(t *testing.T) {
	if help := runWithEnv(nil, "rule", "--help"); !strings.Contains(help.stdout, "Available Commands:") {
		t.Errorf("the help lacks the subcommands:\n%s", help.stdout)
	}
}
