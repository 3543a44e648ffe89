package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestKnownDifferences checks that compare --known reports only deviations from the file.
func TestKnownDifferences(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-east-1", "eu-west-1"))
	known := filepath.Join(t.TempDir(), "known.txt")
	compare := func(code int, wantStderr string, more ...string) (report string) {
		t.Helper()
		var out, err bytes.Buffer
		a := &app{out: &out, err: &err, env: os.Getenv}
		args := append([]string{"compare", service.URL, "--only", "policies", "--known", known}, more...)
		if got := a.main(args); got != code || !strings.Contains(err.String(), wantStderr) {
			t.Errorf("%v: got exit code %d and %q, want %d and %q", more, got, err.String(), code, wantStderr)
		}
		return out.String()
	}
	compare(2, "no such file; create it with --update")
	const difference = "policy-of-nobody: "
	if report := compare(0, "1 known difference", "--update"); !strings.Contains(report, difference) {
		t.Errorf("the first report lacks %s\n%s", difference, report)
	}
	if report := compare(0, ""); strings.Contains(report, difference) {
		t.Errorf("the report repeats a known difference:\n%s", report)
	}
	if err := os.WriteFile(known, []byte("policy-names otherwise was so once\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if report := compare(1, "1 claim worse than "+known+", and 1 better"); !strings.Contains(report, difference) || !strings.Contains(report, "policy-names: ") {
		t.Errorf("the report omits the changed claims:\n%s", report)
	}
}

// Without --known, Meridian's documented differences are reported as known, with real values.
func TestCompareKnowsMeridiansDifferences(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-east-1", "eu-west-1"))
	var out, stderr bytes.Buffer
	a := &app{out: &out, err: &stderr, env: os.Getenv}
	if code := a.main([]string{"compare", service.URL, "--only", "policy-of-nobody,default-key,lone-primary,new-replica"}); code != 0 {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
	for _, want := range []string{"policy-of-nobody: ", "arn:aws:iam::000000000000:", "  known ", "\n3 of 4 claims match AWS\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "$") {
		t.Errorf("the report shows a variable in place of its value:\n%s", &out)
	}
	if got, want := stderr.String(), "[1/4] policies\n[2/4] creation\n[3/4] regions\n"; got != want {
		t.Errorf("got progress %q, want %q", got, want)
	}
}

// These cases end before any request is sent. The URL is a closed loopback port.
func TestCompareRejectsBadInput(t *testing.T) {
	large := filepath.Join(t.TempDir(), "known.txt")
	kmstest.OK(t, os.WriteFile(large, bytes.Repeat([]byte("#\n"), maxKnown), 0o600))
	for _, tc := range []struct{ flag, value, want string }{
		{"--known", large, "larger than"},
		{"--regions", "us east", "us east"},
	} {
		var out, stderr bytes.Buffer
		a := &app{out: &out, err: &stderr, env: os.Getenv}
		if code := a.main([]string{"compare", "http://127.0.0.1:1", tc.flag, tc.value}); code != 2 || !strings.Contains(stderr.String(), tc.want) {
			t.Errorf("%s: exit code %d and %q, want 2 and %q", tc.flag, code, stderr.String(), tc.want)
		}
	}
}

func TestTextAndHTMLReportsUseSameVerdictLabels(t *testing.T) {
	for _, v := range compare.Verdicts() {
		r := compare.Report{Results: []compare.Result{{Verdict: v}}}
		if text, label := r.Text(r.Results, nil), comparisonLabels[v].Text; strings.Count(text, label) != 2 {
			t.Errorf("want %q beside the result and as a column heading:\n%s", label, text)
		}
	}
}
