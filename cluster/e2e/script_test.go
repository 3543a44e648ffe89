package e2e

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/scenario"
)

// TestLessonsTyped pastes the commands with which the lessons end into a shell, one lesson after the other on the same cluster. What fails
// must be what their comments say.
func TestLessonsTyped(t *testing.T) {
	if _, err := exec.LookPath("aws"); err != nil || os.Getenv("MERIDIAN_LESSONS") == "" {
		t.Skip("`make lessons` runs it, with the AWS CLI")
	}
	c, folder := start(t, regions(), nodes), t.TempDir()
	ok(t, os.WriteFile(filepath.Join(folder, "meridian"), []byte("#!/bin/sh\n[ \"$1\" = up ] || exec "+program+" --data "+c.data+` "$@"`+"\n"), 0o700))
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
		ctx, cancel := context.WithTimeout(t.Context(), hang)
		run := exec.CommandContext(ctx, "bash", "-c", "PATH="+folder+":$PATH\ntrap 'echo \"failed: $LINENO\" >&2' ERR\n"+script)
		var said bytes.Buffer
		run.Env, run.Stderr = append(cleanEnv(), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_PAGER=", "AWS_MAX_ATTEMPTS=2"), &said
		_ = run.Run() // its last command may be one that is to fail
		meant := codes(`# fails: (\w+)`, strings.ReplaceAll(script, "no node answers", "KMSInternalException"))
		if got := codes(`An error occurred \((\w+)\)`, said.String()); ctx.Err() != nil || !slices.Equal(got, meant) || strings.Count(said.String(), "failed: ") != len(meant) {
			t.Errorf("%s: %q are to fail, and it says (%v):\n%s\nIt is:\n%s", name, meant, ctx.Err(), &said, script)
		}
		cancel()
	}
}
