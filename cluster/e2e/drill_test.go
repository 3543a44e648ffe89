package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

var harmless = regexp.MustCompile(`^aws kms (describe-key|decrypt|update-primary-region --region eu-west-1 .* eu-west-1$)`)

// TestDrill plays the loss of a Region and its return, command for command as docs/region-loss.md shows them, and wants the
// answers that stand there. "..." there stands for what differs each time.
func TestDrill(t *testing.T) {
	amongDrills(t)
	if _, err := exec.LookPath("aws"); err != nil {
		t.Skip("the AWS CLI is not installed")
	}
	text, err := os.ReadFile("../../docs/region-loss.md")
	ok(t, err)
	_, drill, _ := strings.Cut(string(text), "<!-- drill -->\n```console\n")
	drill, _, found := strings.Cut(drill, "```\n")
	if !found {
		t.Fatal("docs/region-loss.md has no drill")
	}
	t.Parallel()
	c := start(t, regions(), nodes)
	folder := t.TempDir()
	ok(t, os.WriteFile(filepath.Join(folder, "meridian"), []byte("#!/bin/sh\nexec "+program+" --data "+c.data+` "$@"`+"\n"), 0o700))
	ok(t, os.WriteFile(filepath.Join(folder, "session"), []byte("PATH=$PWD:$PATH\n"+c.do(t, "env")), 0o600))
	ok(t, os.Symlink(c.data, filepath.Join(folder, ".meridian")))
	env := append(cleanEnv(), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_PAGER=")
	for part := range strings.SplitSeq("\n"+drill, "\n$ ") {
		command, answer, _ := strings.Cut(part, "\n")
		if command == "" {
			continue
		}
		want := regexp.MustCompile(`^\s*` + strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(answer)), `\.\.\.`, `.*`) + `\s*$`)
		for deadline := time.Now().Add(hang); ; {
			ctx, cancel := context.WithTimeout(t.Context(), hang)
			run := exec.CommandContext(ctx, "bash", "-c", `. ./session; eval "$1"; [ -z "$id" ] || echo "id=$id" >>session`, "drill", command)
			run.Dir, run.Env = folder, env
			out, err := run.CombinedOutput()
			cancel()
			if want.Match(out) {
				break
			}
			// What one Region does the others hear of later, so what changes nothing is tried again.
			if !harmless.MatchString(command) || time.Now().After(deadline) {
				t.Fatalf("$ %s\n%s%v\nthe page shows:\n%s", command, out, err, answer)
			}
		}
	}
}
