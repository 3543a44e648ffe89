package cli

import (
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func forEachFlag(visit func(*cobra.Command, *pflag.Flag)) {
	root := (&app{out: io.Discard, err: io.Discard}).root()
	forEachCommand(root, func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) { visit(cmd, f) })
	})
}

func TestEveryDurationFlagAcceptsDays(t *testing.T) {
	found := 0
	forEachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		found++
		if err := f.Value.Set("1d12h"); err != nil {
			t.Errorf("%s --%s: %v", cmd.CommandPath(), f.Name, err)
		}
		if got, _ := cmd.Flags().GetDuration(f.Name); got != 36*time.Hour {
			t.Errorf("%s --%s 1d12h is %v", cmd.CommandPath(), f.Name, got)
		}
		if f.Value.Set("1w") == nil {
			t.Errorf("%s --%s accepts 1w", cmd.CommandPath(), f.Name)
		}
	})
	if found < 15 {
		t.Errorf("found only %d duration flags", found)
	}
}

// TestSameThingHasSameFlag keeps other spellings of a common flag out of the CLI.
func TestSameThingHasSameFlag(t *testing.T) {
	standard := map[string]string{
		"calls": "operation", "op": "operation",
		"delay":    "latency",
		"duration": "for", "seconds": "for",
		"front":  "gateway",
		"html":   "report",
		"search": "timeout",
		"url":    "endpoint",
	}
	forEachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		if name, ok := standard[f.Name]; ok {
			t.Errorf("%s --%s must be named --%s", cmd.CommandPath(), f.Name, name)
		}
	})
}

func TestFlagSynonyms(t *testing.T) {
	for _, line := range []string{
		"serve --region us-east-1", "events --regions us-east-1", "status --follow", "events --watch",
		"logs --limit 3", "calls --operations Decrypt",
	} {
		if err := validateCommandLine(shellWords(line)); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	if validateCommandLine(shellWords("version --regions us-east-1")) == nil {
		t.Error("a command that has neither flag of a pair accepts one")
	}
}

func TestCommandListsNameCommands(t *testing.T) {
	root := (&app{out: io.Discard, err: io.Discard}).root()
	for _, name := range commonCommands() {
		if cmd, _, err := root.Find([]string{name}); err != nil || cmd.Name() != name || cmd.GroupID == "" {
			t.Errorf("the help lists %s, which is not a command in a group", name)
		}
	}
}
