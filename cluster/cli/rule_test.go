package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

func TestRuleCommands(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	kms := endpoint.Endpoint{URL: serveInProcess(t, "--data", data, "--regions", "us-east-1", "--allow-stale-reads")}
	expect := func(pattern string, args ...string) {
		t.Helper()
		if stdout, stderr := runCommand(data, args...); !regexp.MustCompile(pattern).MatchString(stdout + stderr) {
			t.Errorf("%q: output does not match %q:\n%s%s", args, pattern, stdout, stderr)
		}
	}
	listKeys := func(wantCode string) {
		t.Helper()
		if resp, err := kms.Call(t.Context(), "us-east-1", "ListKeys", map[string]any{}); err != nil || resp.Code != wantCode {
			t.Errorf("ListKeys returned %v, %v; want the error code %q", resp, err, wantCode)
		}
	}
	expect(`unknown effect "fail"`, "rule", "add", "fail")
	expect(`above 0`, "rule", "add", "error", "--probability", "0")
	expect(`this cluster serves us-east-1`, "rule", "add", "error", "--region", "eu-west-1")
	expect(`^r1 +error \(InvalidMarkerException\) on ListKeys +0 hits`, "rule", "add", "error", "--operation", "ListKeys", "--error", "InvalidMarkerException")
	expect(`^r2 +outage on Sign`, "rule", "add", "outage", "--operation", "Sign")
	listKeys("InvalidMarkerException")
	expect(`^rule r1: .*\(1 hit\)\nrule r2: .*\(0 hits\)\n  remove with .* rule remove r1`, "faults")
	expect(`(?s)"kind": "request",.*"rule": {\s+"id": "r1"`, "faults", "-o", "json")
	expect(`000000000000 +ListKeys +InvalidMarkerException +error`, "calls", "--operation", "ListKeys")
	expect(`^r2 `, "rule", "remove", "r2")
	expect(`no rule "r2"`, "rule", "remove", "r2")
	expect(`healed`, "heal")
	expect(`^\[\]\n$`, "rule", "list", "-o", "json")
	listKeys("")

	expect(`greater than zero`, "rule", "add", "error", "--for", "0s")
	expect(`on Sign,Verify,ListKeys in us-east-1, caller \S+:root, for 24h`, "rule", "add", "error", "--error", "RequestExpired",
		"--operation", "Sign,Verify", "--operation", "ListKeys", "--region", "us-east-1", "--caller", "arn:aws:iam::000000000000:root", "--for", "1d")
	listKeys("RequestExpired")
	expect(`hides each change for at most 5m`, "rule", "add", "stale-read", "--for", "11m")
}

func TestRulesAtStart(t *testing.T) {
	data, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "rules.yaml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for text, want := range map[string]string{
		"- {effect: outage, region: eu-west-1}": "rule 1: unknown Region",
		"- {effect: stale-read}":                "--allow-stale-reads",
	} {
		write(text)
		if _, stderr := runCommand(data, "serve", "--port", "0", "--regions", "us-east-1", "--rules", file); !strings.Contains(stderr, want) {
			t.Errorf("%s: got %q, want %q", text, stderr, want)
		}
	}
	write("- {effect: throttle}")
	for _, flags := range [][]string{{"--rules", file}, nil} {
		t.Run("", func(t *testing.T) {
			serveInProcess(t, append(flags, "--data", data, "--regions", "us-east-1")...)
			if stdout, _ := runCommand(data, "rule"); strings.Contains(stdout, "throttle") != (flags != nil) {
				t.Errorf("with the flags %q, the rules are %q", flags, stdout)
			}
		})
	}
}
