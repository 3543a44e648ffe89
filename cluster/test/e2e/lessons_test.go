package e2e

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestLessonsTyped runs each lesson's closing shell script, in order, on one cluster. Exactly the
// commands marked "# fails:" must fail, with the error code given there.
func TestLessonsTyped(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "")
	sizetest.Needs(t, "aws")
	c, workDir := start(t, regions(), nodes), t.TempDir()
	script := "#!/bin/sh\n[ \"$1\" = up ] || exec " + program + " --data " + c.data + ` "$@"` + "\n"
	writeScript(t, filepath.Join(workDir, "meridian"), script)
	codes := func(pattern, text string) (found []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			found = append(found, m[1])
		}
		return found
	}
	for _, name := range scenario.Lessons() {
		s, err := scenario.Find(name)
		ok(t, err)
		script := strings.Join(s.Script(), "\n")
		ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
		run := exec.CommandContext(ctx, "bash", "-c", "PATH="+workDir+":$PATH\ntrap 'echo \"failed: $LINENO\" >&2' ERR\n"+script)
		var output bytes.Buffer
		run.Env, run.Stderr = append(cleanEnv(), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_PAGER=", "AWS_MAX_ATTEMPTS=2"), &output
		_ = run.Run() // the script's last command may be an expected failure
		wantCodes := codes(`# fails: (\w+)`, strings.ReplaceAll(script, "no node answers", "KMSInternalException"))
		if got := codes(`An error occurred \((\w+)\)`, output.String()); ctx.Err() != nil || !slices.Equal(got, wantCodes) || strings.Count(output.String(), "failed: ") != len(wantCodes) {
			t.Errorf("%s: want failures %q (context error: %v); stderr:\n%s\nscript:\n%s", name, wantCodes, ctx.Err(), &output, script)
		}
		cancel()
	}
}
