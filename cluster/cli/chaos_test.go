package cli

import (
	"strings"
	"testing"
)

func TestSummaryPrecedesTheLastLine(t *testing.T) {
	var both, stdout, stderr strings.Builder
	show := func(a *app) {
		if err := a.showChaos("result", "first\nsecond\nlast\n", []string{"summary"}); err != nil {
			t.Fatal(err)
		}
	}
	show(&app{out: &both, err: &both})
	if want := "first\nsecond\nsummary\nlast\n"; both.String() != want {
		t.Errorf("got the output %q, want %q", &both, want)
	}
	show(&app{out: &stdout, err: &stderr})
	show(&app{out: &stdout, err: &stderr, json: true})
	if want := "first\nsecond\nlast\n\"result\"\n"; stdout.String() != want {
		t.Errorf("as text and then as JSON, stdout is %q, want %q", &stdout, want)
	}
	if want := "summary\n"; stderr.String() != want {
		t.Errorf("as text and then as JSON, stderr is %q, want %q", &stderr, want)
	}
}

func TestPrintMentionsLongerAdvances(t *testing.T) {
	for flags, want := range map[string]bool{
		"--faults clock":            true,
		"--faults kill":             false,
		"--faults clock -o json":    false,
		"--faults clock --simulate": false,
	} {
		var stdout, stderr strings.Builder
		a := &app{out: &stdout, err: &stderr, env: func(string) string { return "" }}
		if code := a.main(strings.Fields("chaos --print --seed 1 --for 20s " + flags)); code != 0 {
			t.Fatalf("%s: exit code %d: %s", flags, code, &stderr)
		}
		if got := strings.Contains(stderr.String(), "ten days longer"); got != want {
			t.Errorf("%s: stderr is %q", flags, &stderr)
		}
	}
}
