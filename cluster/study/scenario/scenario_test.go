package scenario_test

import (
	"bytes"
	"context"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

var update = flag.Bool("update", false, "write the golden transcripts")

func library(t *testing.T) []*scenario.Scenario {
	t.Helper()
	all, err := scenario.Library()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// simLibrary returns the built-in scenarios that the backend sim can run.
func simLibrary(t *testing.T) []*scenario.Scenario {
	t.Helper()
	return slices.DeleteFunc(library(t), checksLogs)
}

func checksLogs(s *scenario.Scenario) bool { return slices.Contains(s.Needs(), world.RaftLogs) }

func simulated(t *testing.T, s *scenario.Scenario, seed uint64) world.Backend {
	t.Helper()
	w, err := virtual.New(virtual.Options{Seed: seed, Regions: s.Regions, Nodes: s.Nodes, Generator: new(rsatest.Generator)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return w
}

// TestLibraryMetadata checks that there are at least 30 built-in scenarios and that each has a
// title, a "teaches" sentence, an AWS documentation reference and a task for the viewer.
func TestLibraryMetadata(t *testing.T) {
	all := library(t)
	if len(all) < 30 {
		t.Errorf("got %d scenarios, want at least 30", len(all))
	}
	for _, s := range all {
		if s.Title == "" || !strings.HasSuffix(s.Teaches, ".") || !strings.Contains(s.AWSDocs, ": ") {
			t.Errorf("%s: title %q, teaches %q, aws %q", s.Name, s.Title, s.Teaches, s.AWSDocs)
		}
		if !slices.ContainsFunc(s.Parts(), func(p scenario.Part) bool { return p.IsTask }) {
			t.Errorf("%s has no task for the viewer", s.Name)
		}
	}
}

// TestLessons checks that each lesson has at most eight pages of at most 15 words each, and exactly
// one question.
func TestLessons(t *testing.T) {
	for _, name := range scenario.Lessons() {
		s, err := scenario.Find(name)
		if err != nil {
			t.Fatal(err)
		}
		parts, asks := s.Parts(), 0
		if len(parts) > 8 {
			t.Errorf("%s has %d pages, want at most 8", name, len(parts))
		}
		for i, p := range parts {
			if n := len(strings.Fields(p.Text)); n > 15 || p.ButtonLabel == "" {
				t.Errorf("%s: page %q has %d words and button label %q, want at most 15 words and a label", name, p.Text, n, p.ButtonLabel)
			}
			if len(p.Choices) > 0 {
				asks++
			}
			if !p.IsTask && len(p.Choices) == 0 && (len(p.Focus) == 0 || i > 0 && len(p.Commands) == 0) {
				t.Errorf("%s: page %q has no command or nothing to highlight", name, p.Text)
			}
		}
		if asks != 1 {
			t.Errorf("%s has %d questions, want 1", name, asks)
		}
	}
}

// TestRerunOnSameBackend checks that scenarios still pass when keys and aliases from an earlier run
// exist.
func TestRerunOnSameBackend(t *testing.T) {
	sizetest.Slow(t)
	for _, s := range simLibrary(t) {
		if s.Nodes > 1 || !slices.Contains(scenario.Lessons(), s.Name) && !strings.Contains(s.Text, "AliasName=") {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			w := simulated(t, s, 1)
			for range 2 {
				var out bytes.Buffer
				checkPassed(t, scenario.Run(t.Context(), s, w, &out, scenario.Options{}), &out)
			}
		})
	}
}

// TestCloseKeepsManualFaults checks that closing the live backend heals only the faults that the
// scenario injected.
func TestCloseKeepsManualFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: scenario.DefaultRegions(), Nodes: 1}})
		w := live.Running(c.Cluster.Cluster, true)
		for _, to := range []string{"eu-west-1", "ap-southeast-2"} {
			if err := w.Fault(t.Context(), world.Fault{Kind: world.Partition, From: "us-east-1", To: to}); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Heal(t.Context(), "us-east-1", "eu-west-1"); err != nil {
			t.Fatal(err)
		}
		if err := c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: "us-east-1", B: "eu-west-1"}); err != nil { // injected outside the scenario
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		if left, err := c.Client().Faults(); err != nil || len(left) != 1 || left[0].B != "eu-west-1" {
			t.Errorf("active faults = %v (error %v), want only the manual partition", left, err)
		}
	})
}

// TestFaultsActAsTheirCommands checks expiry, replacement, leaders and several targets on both backends.
func TestFaultsActAsTheirCommands(t *testing.T) {
	sizetest.Slow(t)
	s, err := scenario.Parse("test", "regions us-east-1 eu-west-1\nnodes 3\n"+withKey+`
partition us-east-1 eu-west-1
meridian partition eu-west-1 us-east-1 --for 10s  # replaces the first
delay us-east-1 eu-west-1 --latency 100ms --jitter 20ms
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1
hold 2s eu-west-1 $k is missing
wait until eu-west-1 $k is Enabled
partition eu-west-1/leader us-east-1
heal eu-west-1/leader us-east-1
wait until converged
# The former leader must be healed, or the Region has no quorum without the new one.
partition eu-west-1/leader eu-west-1
hold 5s us-east-1 answers
wait until eu-west-1 answers
heal eu-west-1 eu-west-1/leader
kill eu-west-1/leader
wait until eu-west-1 answers
kill us-east-1/1 us-east-1/2
wait until us-east-1 silent`)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	checkPassed(t, scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{}), &out)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: s.Regions, Nodes: s.Nodes}})
		checkPassed(t, runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out), &out)
	})
}

// TestLibraryInTheSimulation runs every built-in scenario in virtual time and compares its output
// with a golden transcript. The -update flag regenerates the transcripts.
func TestLibraryInTheSimulation(t *testing.T) {
	var table strings.Builder
	for _, s := range simLibrary(t) {
		t.Run(s.Name, func(t *testing.T) {
			var out bytes.Buffer
			report := scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{})
			table.WriteString(string(report.Verdict) + "\t" + s.Name + " " + report.Reason + "\n")
			if report.Verdict != scenario.Passed {
				t.Errorf("verdict = %s (%s), want passed:\n%s", report.Verdict, report.Reason, &out)
			}
			golden := filepath.Join("testdata", "sim", s.Name+".txt")
			if *update {
				if err := os.WriteFile(golden, out.Bytes(), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(want, out.Bytes()) {
				t.Errorf("transcript differs from %s:\n%s", golden, &out)
			}
		})
	}
	t.Log("in the simulation:\n" + table.String())
}

// TestSeedDeterminesMessageLoss checks that a seed reproduces its transcript, that seeds differ
// from each other, and that the scenario passes with all of them.
func TestSeedDeterminesMessageLoss(t *testing.T) {
	sizetest.Slow(t)
	s, err := scenario.Find("lossy-links")
	if err != nil {
		t.Fatal(err)
	}
	transcripts := map[string]bool{}
	for seed := range uint64(10) {
		var first, again bytes.Buffer
		for _, out := range []*bytes.Buffer{&first, &again} {
			if r := scenario.Run(t.Context(), s, simulated(t, s, seed), out, scenario.Options{}); r.Verdict != scenario.Passed {
				t.Errorf("seed %d: %s: %s", seed, r.Verdict, r.Reason)
			}
		}
		if first.String() != again.String() {
			t.Errorf("seed %d produced two different transcripts:\n%s\n%s", seed, &first, &again)
		}
		transcripts[first.String()] = true
	}
	if len(transcripts) < 2 {
		t.Error("all ten seeds produced the same transcript")
	}
}

// TestOnRealNodes runs every built-in scenario on real nodes through the cluster API, using
// synctest's fake clock. `make test` runs a sample.
func TestOnRealNodes(t *testing.T) {
	for i, s := range library(t) {
		t.Run(s.Name, func(t *testing.T) {
			if sampled := i%10 == 9; !sampled {
				sizetest.Slow(t)
			}
			t.Parallel()
			var report scenario.Report
			var out bytes.Buffer
			synctest.Test(t, func(t *testing.T) {
				c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: s.Regions, Nodes: max(s.Nodes, 1)}})
				report = runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out)
			})
			checkPassed(t, report, &out)
		})
	}
}

// TestOnSingleProcessServer is like TestOnRealNodes with the configuration of `serve` and --world
// inprocess, whose links between Regions are lazy.
func TestOnSingleProcessServer(t *testing.T) {
	sizetest.Slow(t)
	for _, s := range library(t) {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			var report scenario.Report
			var out bytes.Buffer
			synctest.Test(t, func(t *testing.T) {
				o := bubbletest.Options{Options: operate.Options{Nodes: s.Nodes}}
				c := bubbletest.Serve(t, o, "--regions", strings.Join(s.Regions, ","))
				report = runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out)
			})
			checkPassed(t, report, &out)
		})
	}
}

// TestInThisProcess runs one scenario on the backend behind --world inprocess, or all scenarios
// with MERIDIAN_TEST_SIZE=long.
func TestInThisProcess(t *testing.T) {
	for _, s := range library(t) {
		t.Run(s.Name, func(t *testing.T) {
			if s.Name != "promote-during-a-partition" {
				sizetest.OnRequest(t, "soak PART=scenarios")
			}
			checksLogs := slices.Contains(s.Needs(), world.RaftLogs)
			w, err := live.InProcess(t.Context(), live.Options{Regions: s.Regions, Nodes: s.Nodes, ConnectRegions: checksLogs})
			if err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			checkPassed(t, runAndClose(t, s, w, &out), &out)
		})
	}
}

// runAndClose runs a scenario and then closes the backend.
func runAndClose(t *testing.T, s *scenario.Scenario, b world.Backend, out io.Writer) scenario.Report {
	report := scenario.Run(t.Context(), s, b, out, scenario.Options{})
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	return report
}

func checkPassed(t *testing.T, r scenario.Report, out *bytes.Buffer) {
	switch r.Verdict {
	case scenario.Passed:
	case scenario.Skipped:
		t.Skip(r.Reason)
	default:
		t.Errorf("%s: %s\n%s", r.Verdict, r.Reason, out)
	}
}

// runText parses a scenario, runs it in the simulation and returns the report and transcript.
func runText(t *testing.T, text string) (scenario.Report, string) {
	t.Helper()
	s, err := scenario.Parse("test", text)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	return scenario.Run(context.Background(), s, simulated(t, s, 1), &out, scenario.Options{}), out.String()
}

func TestGrantLessonWaitsForItsReader(t *testing.T) {
	s, err := scenario.Find("a-grant-that-does-not-count-yet")
	if err != nil {
		t.Fatal(err)
	}
	const granted = "save $token = GrantToken\n"
	before, after, found := strings.Cut(s.Text, granted)
	if !found {
		t.Fatalf("the lesson lacks the line %q", granted)
	}
	s = mustParse(t, before+granted+"clock advance 6d\n"+after)
	var out bytes.Buffer
	checkPassed(t, scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{}), &out)
}
