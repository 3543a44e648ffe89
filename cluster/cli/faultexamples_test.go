package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// commandOf returns the command of a kind of fault, or nil.
func commandOf(root *cobra.Command, s *faultspec.Spec) *cobra.Command {
	cmd, _, err := root.Find(strings.Fields(s.Spelling()))
	if err != nil || cmd == root {
		return nil
	}
	return cmd
}

// TestFaultsDeclareTheirCommands fails if a fault's command gets a flag that schedules and scenarios would reject.
func TestFaultsDeclareTheirCommands(t *testing.T) {
	root := (&app{}).root()
	kinds := map[*cobra.Command][]*faultspec.Spec{}
	for _, s := range faultspec.All() {
		cmd := commandOf(root, s)
		if s.In.Has(faultspec.Command) != (cmd != nil) {
			t.Errorf("%s is declared as available %s, but has a command: %t", s.Name, s.In, cmd != nil)
		}
		if cmd != nil && s.In != faultspec.Command {
			kinds[cmd] = append(kinds[cmd], s)
		}
	}
	for cmd, specs := range kinds {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			declared := slices.ContainsFunc(specs, func(s *faultspec.Spec) bool { return s.Takes(f.Name) })
			if !declared && f.Name != "for" && f.Name != "after" { // --after is for stale-read
				t.Errorf("package faultspec lacks %s --%s", commandName(cmd), f.Name)
			}
		})
	}
}

// TestHelpExamplesWorkInSchedulesAndScenarios pastes each example of a fault's command into both.
func TestHelpExamplesWorkInSchedulesAndScenarios(t *testing.T) {
	root := (&app{}).root()
	examples := map[string]bool{}
	for _, s := range faultspec.All() {
		if cmd := commandOf(root, s); cmd != nil {
			for line := range strings.Lines(cmd.Example) {
				line, _, _ = strings.Cut(line, "#")
				line, _, _ = strings.Cut(line, " -o json") // no part of the fault
				examples[strings.TrimSpace(line)] = true
			}
		}
	}
	if len(examples) < 40 {
		t.Errorf("found only %d examples", len(examples))
	}
	for example := range examples {
		t.Run(example, func(t *testing.T) {
			cmd, rest, err := (&app{}).root().Find(shellWords(example)[1:])
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.ParseFlags(rest); err != nil {
				t.Fatal(err)
			}
			checkInSchedule(t, example, cmd)
			checkInScenario(t, example, cmd)
		})
	}
}

// worksEverywhere reports whether every use of the command must work in schedules and scenarios.
func worksEverywhere(cmd *cobra.Command) bool {
	return slices.Contains([]string{"kill", "pause", "partition", "delay", "drop", "duplicate"}, commandName(cmd))
}

func checkRedirects(t *testing.T, cmd *cobra.Command, err error) {
	t.Helper()
	if worksEverywhere(cmd) {
		t.Errorf("%s must work everywhere, but was rejected: %v", cmd.CommandPath(), err)
	}
	if want := "is available only as a command"; !strings.Contains(err.Error(), want) {
		t.Errorf("error %q lacks %q", err.Error(), want)
	}
}

// linkFaultOf returns the fault that the parsed flags of a network command describe. A flag that it lacks gives zero.
func linkFaultOf(cmd *cobra.Command) world.Fault {
	flags := cmd.Flags()
	f := world.Fault{Kind: world.FaultKind(cmd.Name()), From: flags.Arg(0), To: flags.Arg(1)}
	f.OneWay, _ = flags.GetBool("one-way")
	f.Latency, _ = flags.GetDuration("latency")
	f.Jitter, _ = flags.GetDuration("jitter")
	f.P, _ = flags.GetFloat64("probability")
	f.For, _ = flags.GetDuration("for")
	return f
}

func checkInSchedule(t *testing.T, example string, cmd *cobra.Command) {
	schedule, err := chaos.ParseSchedule("1s " + example)
	if err != nil && strings.Contains(err.Error(), "such as --for 5s") {
		schedule, err = chaos.ParseSchedule("1s " + example + " --for 5s")
	}
	if err != nil {
		checkRedirects(t, cmd, err)
		return
	}
	got := schedule[0]
	spec := faultspec.Lookup(string(got.Kind))
	same := commandOf(cmd.Root(), spec) == cmd
	if spec.Targets.Usage != "" {
		same = same && slices.Equal(got.Places, cmd.Flags().Args())
	}
	if spec.Network != "" {
		want, flags := linkFaultOf(cmd), faultspec.Values(got.Flags)
		same = same && got.By == want.Latency && got.P == want.P && flags.Duration("jitter") == want.Jitter
		same = same && want.OneWay == (got.Kind == chaos.OneWay || flags.Has("one-way"))
		same = same && (want.For == 0 || got.For == want.For)
	}
	if !same {
		t.Errorf("the schedule has %s", got)
	}
}

// observedBackend records the last faults that a scenario has injected.
type observedBackend struct {
	world.Backend
	fault world.Fault
	act   []string
}

func (b *observedBackend) Fault(ctx context.Context, f world.Fault) error {
	b.fault = f
	return b.Backend.Fault(ctx, f)
}

func (b *observedBackend) Act(ctx context.Context, act world.Act, targets ...string) error {
	b.act = append([]string{string(act)}, targets...)
	return b.Backend.Act(ctx, act, targets...)
}

func checkInScenario(t *testing.T, example string, cmd *cobra.Command) {
	s, err := scenario.Parse("t", "title t\nnodes 3\n"+example)
	if err != nil {
		checkRedirects(t, cmd, err)
		return
	}
	backend, err := virtual.New(virtual.Options{Regions: s.Regions, Nodes: s.Nodes})
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	w := &observedBackend{Backend: backend}
	if report := scenario.Run(t.Context(), s, w, io.Discard, scenario.Options{}); report.Verdict != scenario.Passed {
		t.Fatal(report.Reason)
	}
	if strings.HasSuffix(cmd.Use, " A B") && w.fault != linkFaultOf(cmd) {
		t.Errorf("the scenario injected %+v, want %+v", w.fault, linkFaultOf(cmd))
	}
	if strings.HasSuffix(cmd.Use, " NODE...") && !slices.Equal(w.act, strings.Fields(example)[1:]) {
		t.Errorf("the scenario ran %q", w.act)
	}
}
