package mutanttest

import (
	"os"
	"testing"
)

// TestFindsSkipsByDefault checks that a mutant that was not run is not reported as detected.
func TestFindsSkipsByDefault(t *testing.T) {
	t.Setenv("MERIDIAN_MUTANTS", "")
	t.Chdir(t.TempDir())
	if err := os.WriteFile("a.go", []byte("package a"), 0o600); err != nil {
		t.Fatal(err)
	}
	var skipped bool
	t.Run("mutant", func(t *testing.T) {
		defer func() { skipped = t.Skipped() }()
		Finds(t, "TestA", [][3]string{{"a.go", "package a", "package b"}}, nil)
	})
	if !skipped {
		t.Error("Finds passed without running the mutant, want a skip")
	}
}
