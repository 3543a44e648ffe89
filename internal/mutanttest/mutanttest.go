// Package mutanttest supports mutation testing: it compiles a test against a copy of the source
// that has a deliberate bug, and requires the test to fail.
//
// A mutant is a list of text replacements, applied with "go test -overlay", so production code
// needs no hooks. Compiling every mutant takes minutes and is done only if MERIDIAN_MUTANTS is set,
// as by `make soak PART=mutants`. Other runs check that the text to replace still exists, then skip.
package mutanttest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Finds applies a mutant and fails t unless the named test then fails with output that matches
// found. Each edit is a file name relative to the current directory, a text that must occur exactly
// once in that file, and its replacement. A test in another package is named by its directory, as
// in "../sim/TestSeeds". The variables in env are added to the test's environment.
func Finds(t testing.TB, test string, edits [][3]string, found *regexp.Regexp, env ...string) {
	t.Helper()
	overlay, err := json.Marshal(map[string]any{"Replace": applyEdits(t, edits)})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(file, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("MERIDIAN_MUTANTS") == "" {
		t.Skip("the mutant still applies; MERIDIAN_MUTANTS=1 runs it")
	}
	dir, name := filepath.Split(test)
	run := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", file, "-run", "^"+name+"$", "./"+dir)
	run.Env = append(os.Environ(), env...)
	out, err := run.CombinedOutput()
	first := found.Find(out)
	if err == nil || first == nil {
		t.Fatalf("%s did not detect the mutant: %v\n%s", name, err, out)
	}
	t.Logf("%s", first)
}

// applyEdits writes edited copies of source files to temporary directories, and returns a map from
// each original path to its copy.
func applyEdits(t testing.TB, edits [][3]string) map[string]string {
	copies := map[string]string{}
	for _, e := range edits {
		path, err := filepath.Abs(e[0])
		if err != nil {
			t.Fatal(err)
		}
		if copies[path] == "" {
			copies[path] = path
		}
		source, err := os.ReadFile(copies[path])
		if err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(string(source), e[1]); n != 1 {
			t.Fatalf("%s contains the text to replace %d times, want once: %s", e[0], n, e[1])
		}
		copies[path] = filepath.Join(t.TempDir(), filepath.Base(e[0]))
		edited := strings.Replace(string(source), e[1], e[2], 1)
		if err := os.WriteFile(copies[path], []byte(edited), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return copies
}
