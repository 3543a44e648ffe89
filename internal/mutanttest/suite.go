package mutanttest

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A Suite holds test binaries that contain many mutants, of which an environment variable selects
// one. It needs one compilation in total, where [Finds] needs one for each mutant.
type Suite struct{ binaries string }

// Build compiles the tests in the given directories with all mutants, which may be in any package.
// The edits are as for [Finds], but may change only function bodies. Like Finds, Build skips the test
// unless MERIDIAN_MUTANTS is set.
func Build(t *testing.T, mutants map[string][][3]string, dirs ...string) *Suite {
	t.Helper()
	overlay, dir := Overlay(t, mutants), t.TempDir()
	args := append([]string{"test", "-c", "-vet=off", "-overlay", overlay, "-o", dir + "/"}, dirs...)
	if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
		t.Fatalf("compile the mutants: %v\n%s", err, out)
	}
	return &Suite{dir}
}

// Overlay returns a file for the go command's -overlay flag that compiles all mutants into one binary.
// mutants maps each name to its edits: file, old text and new text. Every function that a mutant
// changes starts with a branch that runs the mutated body if the environment variable MERIDIAN_MUTANT
// names that mutant.
//
// Unless MERIDIAN_MUTANTS is set, Overlay only checks that the edits still apply, and skips the test.
func Overlay(t *testing.T, mutants map[string][][3]string) (path string) {
	t.Helper()
	branches := mutatedBodies(t, mutants) // source file → offset → code to insert
	if os.Getenv("MERIDIAN_MUTANTS") == "" {
		t.Skip("the mutants still apply; MERIDIAN_MUTANTS=1 runs them")
	}
	replace := map[string]string{} // the build overlay: source file → file to compile in its place
	write := func(name, content string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for path, inserts := range branches {
		file := parse(t, path)
		// An extra file in the package declares the variable that the branches test.
		const selectorCode = "\nimport \"os\"\nvar activeMutant = os.Getenv(\"MERIDIAN_MUTANT\")\n"
		selector := write("activemutant.go", "package "+file.pkg+selectorCode)
		source := file.source
		// Insert from the end, so that the remaining offsets stay valid.
		for _, offset := range slices.Backward(slices.Sorted(maps.Keys(inserts))) {
			source = source[:offset] + inserts[offset] + source[offset:]
		}
		replace[path] = write(filepath.Base(path), source)
		replace[filepath.Join(filepath.Dir(path), filepath.Base(selector))] = selector
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	return write("overlay.json", string(overlay))
}

// mutatedBodies returns the code to insert at the start of each function that a mutant changes, by
// source file and offset. The code runs the mutated body instead if that mutant is active.
func mutatedBodies(t *testing.T, mutants map[string][][3]string) map[string]map[int]string {
	variants := map[string]map[int]string{}
	for _, name := range slices.Sorted(maps.Keys(mutants)) {
		for path, edited := range applyEdits(t, mutants[name]) {
			original, mutated := parse(t, path), parse(t, edited)
			if variants[path] == nil {
				variants[path] = map[int]string{}
			}
			for i, f := range original.funcs {
				if body := mutated.funcs[i].body; body != f.body {
					variants[path][f.offset] += fmt.Sprintf("\nif activeMutant == %q {%s}\n", name, body)
				}
			}
		}
	}
	return variants
}

// Kills runs the tests in dir that match the pattern, with one mutant active. It fails t unless
// they fail with output that matches found, and returns the match.
func (s *Suite) Kills(t *testing.T, mutant, dir, pattern string, found *regexp.Regexp, env ...string) string {
	t.Helper()
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(s.binaries, filepath.Base(dir)+".test")
	run := exec.CommandContext(t.Context(), binary, "-test.failfast", "-test.run", pattern)
	run.Dir = dir
	run.Env = slices.Concat(os.Environ(), env, []string{"MERIDIAN_MUTANT=" + mutant})
	out, err := run.CombinedOutput()
	first := found.Find(out)
	if err == nil || first == nil {
		t.Errorf("%s did not detect the mutant: %v\n%s", pattern, err, out)
		return ""
	}
	return string(first)
}

// sourceFile is a Go file with the bodies of its functions.
type sourceFile struct {
	pkg, source string
	funcs       []function
}

type function struct {
	offset int    // just after the opening brace
	body   string // without braces; always ends in a terminating statement
}

func parse(t *testing.T, path string) sourceFile {
	source, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	syntax, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	file := sourceFile{pkg: syntax.Name.Name, source: string(source)}
	for _, decl := range syntax.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
			start, end := fset.Position(f.Body.Lbrace).Offset+1, fset.Position(f.Body.Rbrace).Offset
			body := strings.TrimRight(file.source[start:end], "\n") + "\n"
			if f.Type.Results == nil {
				body += "return\n"
			}
			file.funcs = append(file.funcs, function{start, body})
		}
	}
	return file
}
