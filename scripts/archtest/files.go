package archtest

import (
	"bytes"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// topLevel lists the files and directories allowed in the repository root.
func topLevel() []string {
	return []string{
		"cmd", "region", "replication", "keyengine", "eventlog", "cluster", "internal", "docs", "scripts",
		"go.mod", "go.sum", "Makefile", "README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md",
		"TESTING.md", "LICENSE",
		"package.json", // npm installs from a Git URL only if it is in the root
		".ci", ".github", ".editorconfig", ".gitattributes", ".gitignore", "Dockerfile", ".dockerignore",
	}
}

// topLevelIsFixed rejects entries in the repository root that topLevel does not list.
func topLevelIsFixed(t *Tree) []string {
	var violations []string
	for _, name := range t.Files {
		if top, _, _ := strings.Cut(name, "/"); !slices.Contains(topLevel(), top) {
			violations = append(violations,
				fmt.Sprintf("%s: %q is not allowed in the repository root: move it or add it to topLevel", name, top))
		}
	}
	return violations
}

// nonPortable matches machine-specific paths and package registry hosts. The pattern is assembled
// from pieces so that it does not match this file.
var nonPortable = func() *regexp.Regexp {
	dirs := strings.Join([]string{"work", "root", "home/[a-z]+", "Users/[a-z]+"}, "|")
	hosts := strings.Join([]string{
		`proxy\.golang`, `sum\.golang`, `registry\.npmjs`, `pypi`, `files\.pythonhosted`, `crates`,
	}, "|")
	return regexp.MustCompile(`(?:^|[^\w./-])/(?:` + dirs + `)/|(?:` + hosts + `)\.(?:org|io)`)
}()

// mayBeNonPortable is a filter for [nonPortable], which has no literal prefix and so is slow on every line.
func mayBeNonPortable(line []byte) bool {
	for _, clue := range []string{"work/", "root/", "home/", "Users/", ".org", ".io"} {
		if bytes.Contains(line, []byte(clue)) {
			return true
		}
	}
	return false
}

// noLocalPathsOrRegistries rejects machine-specific paths and package registry hosts in any text
// file.
func noLocalPathsOrRegistries(t *Tree) []string {
	var violations []string
	for _, name := range t.Files {
		text, err := fs.ReadFile(t.fsys, name)
		if err != nil {
			violations = append(violations, err.Error())
			continue
		}
		if path.Base(name) == "model.json" || bytes.IndexByte(text, 0) >= 0 {
			continue // skip AWS's service model, which quotes addresses, and binary files
		}
		for i, line := range bytes.Split(text, []byte("\n")) {
			if !mayBeNonPortable(line) {
				continue
			}
			if word := nonPortable.Find(line); word != nil {
				violations = append(violations, fmt.Sprintf(
					"%s:%d: %q is a machine-specific path or a package registry host",
					name, i+1, bytes.TrimSpace(word),
				))
			}
		}
	}
	return violations
}

// programsAreExecutable requires shell scripts and .ci/run to have the executable bit set.
func programsAreExecutable(t *Tree) []string {
	var violations []string
	for _, name := range t.Files {
		if path.Ext(name) != ".sh" && name != ".ci/run" {
			continue
		}
		if info, err := fs.Stat(t.fsys, name); err != nil || info.Mode()&0o111 == 0 {
			violations = append(violations, fmt.Sprintf("%s: not executable", name))
		}
	}
	return violations
}
