package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestChaos breaks the cluster for five seconds while clients use it, by the command that people use. All judges are content, also when the
// history is judged again. Package chaos has the long runs, in virtual time, where no process can stand still.
func TestChaos(t *testing.T) {
	amongDrills(t)
	t.Parallel()
	c := start(t, regions(), nodes)
	folder := t.TempDir()
	page, calls := filepath.Join(folder, "chaos.html"), filepath.Join(folder, "chaos.jsonl")
	c.survives(t, `
		0.2s  pause us-east-1/leader for 2s
		0.5s  cut eu-west-1 ap-southeast-2 for 2s
		1s    kill eu-west-1/leader for 500ms
	`, "--for", "5s", "--seed", "7", "--report", page, "--record", calls)
	text, err := os.ReadFile(page)
	ok(t, err)
	for _, want := range []string{"<title>Chaos, seed", "linearizable", "decrypt loop", "</html>"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	c.do(t, "check", calls)
}

// survives breaks the cluster for twenty seconds, or as flags say, by a schedule, while clients use it. Every fault must come to be, and every
// judge be content.
func (c *cluster) survives(t *testing.T, schedule string, flags ...string) {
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
		if v.Violation != "" || v.Undecided != "" || v.Checked == 0 {
			t.Errorf("judge %s looked at %d calls: %s%s", v.Judge, v.Checked, v.Violation, v.Undecided)
		}
	}
}
