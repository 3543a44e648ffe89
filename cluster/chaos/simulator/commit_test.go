package simulator

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommitWarning(t *testing.T) {
	warning := func(script string) string {
		worker := filepath.Join(t.TempDir(), WorkerName)
		if err := os.WriteFile(worker, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
		return Runner{Worker: worker}.CommitWarning(t.Context(), "abc")
	}

	if got := warning("echo abc"); got != "" {
		t.Errorf("a worker of the same commit: got warning %q, want none", got)
	}
	for script, want := range map[string]string{
		"echo def":          "built from def, but this program from commit abc",
		"echo abc-dirty":    "built from abc-dirty",
		"echo":              "built from an unknown commit",
		"echo FAIL; exit 1": "built from an unknown commit",
	} {
		if got := warning(script); !strings.Contains(got, want) {
			t.Errorf("worker %q: got warning %q, want it to contain %q", script, got, want)
		}
	}
}
