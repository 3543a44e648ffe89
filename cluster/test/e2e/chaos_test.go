package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestChaos runs `meridian chaos` for five seconds against real processes. All checkers must pass,
// both during the run and on the recorded history. Package chaos has the long runs, but those use
// virtual time and cannot pause a process.
func TestChaos(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "drills")
	t.Parallel()
	c := start(t, regions(), nodes)
	workDir := t.TempDir()
	page, calls := filepath.Join(workDir, "chaos.html"), filepath.Join(workDir, "chaos.jsonl")
	c.runChaos(t, `
		0.2s  pause us-east-1/leader for 2s
		0.5s  cut eu-west-1 ap-southeast-2 for 2s
		1s    kill eu-west-1/leader for 500ms
	`, "--for", "5s", "--seed", "7", "--report", page, "--record", calls)
	text, err := os.ReadFile(page)
	ok(t, err)
	for _, want := range []string{"<title>Chaos test, seed", "linearizable", "decrypt loop", "</html>"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	c.do(t, "check", calls)
}

// runChaos injects the scheduled faults under client load, for 20 seconds unless flags override
// that. Every fault must be injected and every checker must pass.
func (c *cluster) runChaos(t *testing.T, schedule string, flags ...string) {
	t.Helper()
	faults := filepath.Join(t.TempDir(), "faults.txt")
	ok(t, os.WriteFile(faults, []byte(schedule), 0o600))
	out, err := c.run(append([]string{"chaos", "--running", "--for", "20s", "--schedule", faults, "-o", "json"}, flags...)...)
	var report struct {
		Seed          uint64
		Calls         int
		KindsOfFaults int
		Faults        []struct{ Text, Error string }
		Verdicts      []struct {
			Judge                string
			Checked              int
			Violation, Undecided string
			Notes                []string
		}
	}
	if broken := json.Unmarshal([]byte(out), &report); broken != nil {
		t.Fatalf("%v; the report: %v", err, broken)
	}
	t.Logf("seed %d: %d calls, %d faults of %d kinds", report.Seed, report.Calls, len(report.Faults), report.KindsOfFaults)
	if err != nil {
		t.Errorf("seed %d: %v", report.Seed, err)
	}
	for _, f := range report.Faults {
		if f.Error != "" {
			t.Errorf("fault %s: %s", f.Text, f.Error)
		}
	}
	for _, v := range report.Verdicts {
		mayBeIdle := slices.Contains([]string{"shredding", "access", "isolation"}, v.Judge) // in a short run
		// The checker reads the nodes' logs, and says so if they are elsewhere.
		if v.Judge == "exits" && strings.Contains(strings.Join(v.Notes, "\n"), "is on another machine") {
			mayBeIdle = true
		}
		if v.Violation != "" || v.Undecided != "" || (v.Checked == 0 && !mayBeIdle) {
			t.Errorf("checker %s examined %d requests: %s%s", v.Judge, v.Checked, v.Violation, v.Undecided)
		}
	}
}
