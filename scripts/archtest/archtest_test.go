package archtest

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// rule is a named check that returns its violations.
type rule struct {
	name  string
	check func(*Tree) []string
}

func rules() []rule {
	return []rule{
		{"ImportsGoDown", importsGoDown},
		{"NodeIsBlackBox", nodeIsBlackBox},
		{"SiblingsAreAcyclic", siblingsAreAcyclic},
		{"ScriptsAreAcyclic", scriptsAreAcyclic},
		{"EngineIsPure", engineIsPure},
		{"NoInit", noInit},
		{"TestsDoNotSleep", testsDoNotSleep},
		{"PackagesAreDocumented", packagesAreDocumented},
		{"ExportedNamesAreDocumented", exportedNamesAreDocumented},
		{"FilesAreShort", filesAreShort},
		{"LongLinesAreRare", longLinesAreRare},
		{"LinksResolve", linksResolve},
		{"TopLevelIsFixed", topLevelIsFixed},
		{"NoLocalPathsOrRegistries", noLocalPathsOrRegistries},
		{"ProgramsAreExecutable", programsAreExecutable},
		{"GlobPatternsAreLiteral", globPatternsAreLiteral},
		{"FileStepsStopAtFirstError", fileStepsStopAtFirstError},
	}
}

// TestProject runs every rule on the repository.
func TestProject(t *testing.T) {
	tree := project(t)
	if len(tree.Packages) < 10 {
		t.Fatalf("found %d packages: not the whole project", len(tree.Packages))
	}
	for _, r := range rules() {
		t.Run(r.name, func(t *testing.T) {
			for _, b := range r.check(tree) {
				t.Error(b)
			}
		})
	}
}

// project loads the repository's tracked files and the untracked files that Git does not ignore.
func project(t *testing.T) *Tree {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	// Go's test cache does not see what git reads, so it would miss a new file.
	sizetest.TrackSources(t)
	for _, dir := range []string{root, filepath.Join(root, "docs")} {
		if _, err := os.ReadDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		t.Skipf("needs a Git clone, to tell the project's files from others: %v", err)
	}
	out, err := exec.Command(sizetest.Needs(t, "git"), "-C", root, "ls-files", "-co", "--exclude-standard", "-z").Output()
	if err != nil {
		t.Fatalf("list the project's files: %v", err)
	}
	var files []string
	for name := range bytes.SplitSeq(bytes.TrimRight(out, "\x00"), []byte{0}) {
		if info, err := os.Stat(filepath.Join(root, string(name))); err == nil && info.Mode().IsRegular() {
			files = append(files, string(name))
		}
	}
	tree, err := Load(os.DirFS(root), files)
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

// TestRulesDetectViolations runs the rules on good and bad examples. Every rule must flag at least
// one.
func TestRulesDetectViolations(t *testing.T) {
	triggered := map[string]bool{}
	const pkg = "// Package p is an example.\npackage p\n"
	widest := "\t//" + strings.Repeat("é", maxColumns-tabColumns-2)
	for _, c := range []struct {
		rule, file, text string
		finds            string // expected substring of the violation; empty if the example is valid
	}{
		{"ImportsGoDown", "keyengine/a.go", pkg + `import _ "github.com/meridian-kms/meridian/eventlog"`, "keyengine imports eventlog"},
		{"ImportsGoDown", "region/node/a.go", pkg + `import _ "github.com/meridian-kms/meridian/cluster/internal/view"`, "lower layer"},
		{"ImportsGoDown", "region/a.go", pkg + `import _ "github.com/meridian-kms/meridian/scripts/kmsgen"`, "lower layer"},
		{"ImportsGoDown", "keyengine/a_test.go", pkg + `import _ "github.com/meridian-kms/meridian/eventlog"`, ""},
		{"ImportsGoDown", "keyengine/a.go", pkg + `import _ "github.com/meridian-kms/meridian/keyengine/family"`, ""},
		{"ImportsGoDown", "cmd/meridian/a.go", pkg + `import _ "github.com/meridian-kms/meridian/eventlog"`, ""},
		{"ImportsGoDown", "scripts/kmsgen/a.go", pkg + `import _ "github.com/meridian-kms/meridian/keyengine/arn"`, ""},
		{"ImportsGoDown", "region/a.go", pkg + `import _ "github.com/meridian-kms/meridian/cluster/internal/x"`, "lower layer"},
		{"ImportsGoDown", "cluster/internal/x/a.go", pkg + `import _ "github.com/meridian-kms/meridian/region"`, ""},
		{"ImportsGoDown", "cluster/cli/a.go", pkg + `import _ "github.com/meridian-kms/meridian/cmd/meridian/otlp"`, "lower layer"},
		{"NodeIsBlackBox", "cluster/internal/client/a.go", pkg + `import _ "` + module + `/region/node"`, "use region/adminapi"},
		{"NodeIsBlackBox", "cluster/internal/client/a_test.go", pkg + `import _ "` + module + `/region/node"`, ""},
		{"NodeIsBlackBox", "cluster/internal/client/a.go", pkg + `import _ "` + module + `/region/node/metrics"`, ""},
		{"NodeIsBlackBox", "cluster/cli/a.go", pkg + `import _ "` + module + `/region/node"`, ""},
		{"SiblingsAreAcyclic", "region/above/a.go", pkg + `import _ "github.com/meridian-kms/meridian/region/below"`, "import cycle"},
		{"SiblingsAreAcyclic", "region/below/b.go", pkg + `import _ "github.com/meridian-kms/meridian/region/below/deeper"`, ""},
		{"SiblingsAreAcyclic", "region/peer/a/a.go", pkg + `import _ "` + module + `/region/peer/b"`, "between region/peer/a and region/peer/b"},
		{"SiblingsAreAcyclic", "region/peer/c/a.go", pkg + `import _ "` + module + `/region/peer/b"`, ""},
		{"ScriptsAreAcyclic", "region/a.js", "import { b } from './below/b.js';", "import cycle"},
		{"ScriptsAreAcyclic", "region/a.js", "await import('./below/b.js');", "import cycle"},
		{"ScriptsAreAcyclic", "region/a.js", "/** @type {import('./below/b.js').B} */", ""},
		{"ScriptsAreAcyclic", "region/c.js", "import { b } from './below/b.js';", ""},
		{"EngineIsPure", "keyengine/a.go", pkg + `import _ "github.com/meridian-kms/meridian/keyengine/keyring"`, "never its bytes"},
		{"EngineIsPure", "keyengine/a.go", pkg + `import "os"; var _ = os.Args`, "must not access files"},
		{"EngineIsPure", "keyengine/rows/a.go", pkg + `import _ "math/rand/v2"`, "randomness"},
		{"EngineIsPure", "keyengine/a.go", pkg + `import "time"; var _ = time.Now()`, "time.Now"},
		{"EngineIsPure", "keyengine/a.go", pkg + `import clock "time"; var _ = clock.Now()`, "time.Now"},
		{"EngineIsPure", "keyengine/a.go", pkg + `import "time"; var _ = time.UnixMilli(0)`, ""},
		{"EngineIsPure", "keyengine/a.go", pkg + `func f() { go f() }`, "a goroutine"},
		{"EngineIsPure", "keyengine/a.go", pkg + `func f() { select {} }`, "a select"},
		{"EngineIsPure", "eventlog/a.go", pkg + `import "os"; var _ = os.Args`, ""},
		{"EngineIsPure", "internal/used/a.go", pkg + `import "os"; var _ = os.Args`, "must not access files"},
		{"EngineIsPure", "internal/other/a.go", pkg + `import "os"; var _ = os.Args`, ""},
		{"NoInit", "region/a.go", pkg + `func init() {}`, "func init"},
		{"NoInit", "region/a.go", pkg + `type t int; func (t) init() {}`, ""},
		{"TestsDoNotSleep", "region/a_test.go", pkg + `import "time"; func f() { time.Sleep(1) }`, "time.Sleep"},
		{"TestsDoNotSleep", "region/a_test.go", pkg + `import ("time"; _ "testing/synctest"); func f() { time.Sleep(1) }`, ""},
		{"PackagesAreDocumented", "region/a.go", "package region", "no package comment"},
		{"PackagesAreDocumented", "region/a.go", "// Here is a Region.\npackage region", "no package comment"},
		{"PackagesAreDocumented", "region/a.go", pkg, ""},
		{"PackagesAreDocumented", "region/a_test.go", "package region", ""},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "type T int", "exported T"},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "// T is.\ntype T int\n\nfunc (*T) M() {}", "exported M"},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "// A is.\nfunc A() {}\nfunc B() {}\n\nfunc C() {}", "exported C"},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "// A is.\nfunc A() {}\nfunc B() {}\n", ""},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "// Two.\nconst (\nA = 1\nB = 2\n)", ""},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "const (\nA = 1 // one\nB = 2\n)", "exported B"},
		{"ExportedNamesAreDocumented", "region/a.go", pkg + "type t int\nfunc (t) M() {}", ""},
		{"ExportedNamesAreDocumented", "region/a.go", "// Code generated by hand. DO NOT EDIT.\n\n" + pkg + "type T int", ""},
		{"FilesAreShort", "region/a.go", pkg + strings.Repeat("var _ int\n", maxLines-1), "601 nonblank lines"},
		{"FilesAreShort", "region/a.go", pkg + strings.Repeat("\nvar _ int\n", maxLines-2), ""},
		{"LongLinesAreRare", "region/a.go", pkg + strings.Repeat(widest+"x\n", longLineBudget+1), "wider than 120"},
		{"LongLinesAreRare", "region/a.go", pkg + strings.Repeat(widest+"x\n", longLineBudget), ""},
		{"LongLinesAreRare", "region/a.go", pkg + strings.Repeat(widest+"\n", longLineBudget+1), ""},
		{"LongLinesAreRare", "region/a_test.go", pkg + strings.Repeat(widest+"x\n", longLineBudget+1), ""},
		{"LinksResolve", "region/README.md", "[gone](gone.md)", "gone.md not found"},
		{"LinksResolve", "region/README.md", "[gone](#gone)", "#gone not found"},
		{"LinksResolve", "region/README.md", "# What holds, and why\n[here](below/a.go) [there](#what-holds-and-why) [away](https://example.com/)", ""},
		{"TopLevelIsFixed", "util/a.go", pkg, `"util"`},
		{"TopLevelIsFixed", "pkg/x/a.go", pkg, `"pkg"`},
		{"TopLevelIsFixed", "NOTES.md", "", `"NOTES.md"`},
		{"TopLevelIsFixed", "region/internal/a.go", pkg, ""},
		{"NoLocalPathsOrRegistries", "README.md", "cd " + "/ro" + "ot/x", "machine-specific"},
		{"NoLocalPathsOrRegistries", "README.md", "see https://proxy" + ".golang.org/x", "registry"},
		{"NoLocalPathsOrRegistries", "README.md", "the net" + "work/cluster and a/ro" + "ot/b", ""},
		{"ProgramsAreExecutable", "scripts/a.sh", "#!/bin/sh", "not executable"},
		{"GlobPatternsAreLiteral", "region/a.go", pkg + `import "path/filepath"; var _, _ = filepath.Glob(filepath.Join(dir, "*"))`, "not a literal"},
		{"GlobPatternsAreLiteral", "region/a.go", pkg + `import "io/fs"; var _, _ = fs.Glob(dir, name+"*")`, "not a literal"},
		{"GlobPatternsAreLiteral", "region/a.go", pkg + `import "io/fs"; var _, _ = fs.Glob(os.DirFS(dir), "*/pid")`, ""},
		{"FileStepsStopAtFirstError", "region/a.go", pkg + `import "errors"; var _ = errors.Join(err, os.Rename(a, b))`, "Rename inside"},
		{"FileStepsStopAtFirstError", "region/a.go", pkg + `import "errors"; var _ = errors.Join(os.MkdirAll(a, 0), sync(a))`, "MkdirAll inside"},
		{"FileStepsStopAtFirstError", "region/a.go", pkg + `import "errors"; var _ = errors.Join(save(a), old.Erase())`, "Erase inside"},
		{"FileStepsStopAtFirstError", "region/a.go", pkg + `import "errors"; var _ = errors.Join(err, f.Close(), os.Remove(temp))`, ""},
		{"FileStepsStopAtFirstError", "region/a.go", pkg + `import "errors"; var _ = errors.Join(f.Sync(), f.Close())`, ""},
	} {
		files := fstest.MapFS{
			"region/below/a.go":  {Data: []byte(pkg + `import _ "github.com/meridian-kms/meridian/region/above"`), Mode: 0o644},
			"region/below/b.js":  {Data: []byte("import { a } from '../a.js';"), Mode: 0o644},
			"keyengine/b.go":     {Data: []byte(pkg + `import _ "` + module + `/internal/used"`), Mode: 0o644},
			"region/peer/b/a.go": {Data: []byte(pkg + `import _ "` + module + `/region/peer/a/inner"`), Mode: 0o644},
			c.file:               {Data: []byte(c.text), Mode: 0o644},
		}
		tree, err := Load(files, slices.Collect(maps.Keys(files)))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range rules() {
			if r.name != c.rule {
				continue
			}
			got := strings.Join(r.check(tree), "\n")
			triggered[r.name] = triggered[r.name] || got != ""
			if (got == "") != (c.finds == "") || !strings.Contains(got, c.finds) {
				t.Errorf("%s on %s %q\n got %q\n want %q", c.rule, c.file, c.text, got, c.finds)
			}
		}
	}
	for _, r := range rules() {
		if !triggered[r.name] {
			t.Errorf("%s: no example triggers this rule", r.name)
		}
	}
}
