package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestREADME runs the commands in the README's first two sections verbatim and checks their output.
func TestREADME(t *testing.T) {
	skipIfShort(t)
	aws, err := exec.LookPath("aws")
	if err != nil {
		t.Skip("the AWS CLI is not installed")
	}
	page, err := os.ReadFile("../../README.md")
	ok(t, err)
	var commands strings.Builder
	for _, chapter := range []string{"## The first key", "## Break it and see"} {
		_, rest, _ := strings.Cut(string(page), chapter+"\n")
		_, rest, _ = strings.Cut(rest, "```sh\n")
		block, _, found := strings.Cut(rest, "```\n")
		if !found {
			t.Fatalf("README.md has no commands in %q", chapter)
		}
		commands.WriteString(block)
	}
	t.Parallel()
	c, workDir := start(t, regions(), nodes), t.TempDir()
	// The cluster is already running, so the wrapper script turns `meridian up` into a no-op.
	meridian := "#!/bin/sh\n[ \"$1\" = up ] || exec " + program + " --data " + c.data + ` "$@"` + "\n"
	ok(t, os.WriteFile(filepath.Join(workDir, "meridian"), []byte(meridian), 0o700))
	// A script outruns replication where a person typing would not, so the aws wrapper waits for
	// convergence before decrypting.
	typed := "#!/bin/sh\ncase $2 in decrypt) meridian lag --wait-converged >&2 ;; esac\nexec " + aws + ` "$@"` + "\n"
	ok(t, os.WriteFile(filepath.Join(workDir, "aws"), []byte(typed), 0o700))
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-exuo", "pipefail", "-c", commands.String())
	shell.Dir = workDir
	shell.Env = append(cleanEnv(), "PATH="+workDir+":"+os.Getenv("PATH"), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_PAGER=")
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%s%v", out, err)
	}
	rest := string(out)
	for _, want := range []string{"hello\n", "injected: partition", "\"Creating\"\n", "\u2260", "healed", "\"Enabled\"\n", "ReplicaCreated"} {
		_, after, found := strings.Cut(rest, want)
		if !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, out)
		}
		rest = after
	}
}
