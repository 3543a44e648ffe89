package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// Two builds with uncommitted changes have the same version, and differ only in their build IDs.
func TestRebuildIsNoticed(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	if runtime.GOOS != "linux" {
		t.Skip("macOS does not run a binary that was edited after it was signed")
	}
	t.Parallel()
	c := start(t, []string{east}, 1)
	id := c.nodeOf(t, east+"/1").BuildID
	if id == "" {
		t.Fatal("the node reports no build ID")
	}
	original, err := os.ReadFile(program)
	ok(t, err)
	rebuilt := filepath.Join(t.TempDir(), "meridian")
	writeScript(t, rebuilt, strings.ReplaceAll(string(original), id, strings.Repeat("x", len(id))))

	for _, step := range []struct {
		command string
		warns   bool
	}{
		{"up --detach", true},
		{"status", true},
		{"status -o json", false},
		{"down", false},
		{"up --detach", false},
		{"status", false},
	} {
		cmd := exec.CommandContext(t.Context(), rebuilt, append(strings.Fields(step.command), "--data", c.data)...)
		cmd.Env = cleanEnv()
		var stderr strings.Builder
		cmd.Stderr = &stderr
		if err := cmd.Run(); err != nil {
			t.Fatalf("%s: %v\n%s", step.command, err, &stderr)
		}
		if got := strings.Contains(stderr.String(), "runs another build"); got != step.warns {
			t.Errorf("%s: warns = %t, want %t; standard error:\n%s", step.command, got, step.warns, &stderr)
		}
	}
}
