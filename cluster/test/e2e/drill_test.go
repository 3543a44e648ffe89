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

	"github.com/meridian-kms/meridian/internal/sizetest"
)

var retryable = regexp.MustCompile(`^aws kms (describe-key|decrypt|update-primary-region --region eu-west-1 .* eu-west-1$)`)

// TestDrill runs the Region failover and recovery commands in docs/region-loss.md and compares
// their output with the page. "..." in the page is a wildcard.
func TestDrill(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "drills")
	sizetest.Needs(t, "aws")
	text, err := os.ReadFile("../../../docs/region-loss.md")
	ok(t, err)
	_, drill, _ := strings.Cut(string(text), "<!-- drill -->\n```console\n")
	drill, _, found := strings.Cut(drill, "```\n")
	if !found {
		t.Fatal("docs/region-loss.md has no drill")
	}
	t.Parallel()
	c := start(t, regions(), nodes)
	workDir := t.TempDir()
	writeScript(t, filepath.Join(workDir, "meridian"), "#!/bin/sh\nexec "+program+" --data "+c.data+` "$@"`+"\n")
	ok(t, os.WriteFile(filepath.Join(workDir, "session"), []byte("PATH=$PWD:$PATH\n"+c.do(t, "env")), 0o600))
	ok(t, os.Symlink(c.data, filepath.Join(workDir, ".meridian")))
	env := append(cleanEnv(), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_PAGER=")
	for part := range strings.SplitSeq("\n"+drill, "\n$ ") {
		command, wantOutput, _ := strings.Cut(part, "\n")
		if command == "" {
			continue
		}
		want := regexp.MustCompile(`^\s*` + strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(wantOutput)), `\.\.\.`, `.*`) + `\s*$`)
		for deadline := time.Now().Add(commandTimeout); ; {
			ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
			run := exec.CommandContext(ctx, "bash", "-c", `. ./session; eval "$1"; [ -z "$id" ] || echo "id=$id" >>session`, "drill", command)
			run.Dir, run.Env = workDir, env
			out, err := run.CombinedOutput()
			cancel()
			if want.Match(out) {
				break
			}
			// Cross-Region replication is asynchronous, so retry commands that are safe to repeat.
			if !retryable.MatchString(command) || time.Now().After(deadline) {
				t.Fatalf("$ %s\n%s%v\nthe page shows:\n%s", command, out, err, wantOutput)
			}
		}
	}
}
