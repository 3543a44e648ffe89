package archtest

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Tree is the parsed source tree of a module.
type Tree struct {
	Files    []string // sorted paths of all files, relative to the root
	Packages []*Package
	fsys     fs.FS
}

// Package holds the Go files of one directory.
type Package struct {
	Dir     string // slash-separated directory, relative to the root
	Sources []*Source
}

// Source is one Go file.
type Source struct {
	Path      string
	Test      bool // *_test.go
	Generated bool // carries the standard header of a generated file
	Lines     int  // without blank ones
	Syntax    *ast.File
	set       *token.FileSet
}

// Load parses the Go files among files, which are paths in fsys. It skips testdata directories.
func Load(fsys fs.FS, files []string) (*Tree, error) {
	files = slices.Sorted(slices.Values(files))
	t := &Tree{Files: files, fsys: fsys}
	byDir := map[string]*Package{}
	for _, name := range files {
		if path.Ext(name) != ".go" || strings.Contains("/"+name, "/testdata/") {
			continue
		}
		source, err := parse(fsys, name)
		if err != nil {
			return nil, err
		}
		dir := path.Dir(name)
		if byDir[dir] == nil {
			byDir[dir] = &Package{Dir: dir}
			t.Packages = append(t.Packages, byDir[dir])
		}
		byDir[dir].Sources = append(byDir[dir].Sources, source)
	}
	return t, nil
}

func parse(fsys fs.FS, name string) (*Source, error) {
	text, err := fs.ReadFile(fsys, name)
	if err != nil {
		return nil, err
	}
	set := token.NewFileSet()
	syntax, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, fmt.Errorf("parse: %w", err)
	}
	return &Source{
		Path:      name,
		Test:      strings.HasSuffix(name, "_test.go"),
		Generated: ast.IsGenerated(syntax),
		Lines:     countNonblankLines(text),
		Syntax:    syntax,
		set:       set,
	}, nil
}

func countNonblankLines(text []byte) int {
	count := 0
	for line := range bytes.Lines(text) {
		if len(bytes.TrimSpace(line)) > 0 {
			count++
		}
	}
	return count
}

// At returns the position of a syntax node as "file:line".
func (s *Source) At(n ast.Node) string {
	p := s.set.Position(n.Pos())
	return fmt.Sprintf("%s:%d", p.Filename, p.Line)
}

func (s *Source) line(p token.Pos) int { return s.set.Position(p).Line }

// imports yields each import path of the file with its position.
func (s *Source) imports() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, spec := range s.Syntax.Imports {
			name, err := strconv.Unquote(spec.Path.Value)
			if err == nil && !yield(name, s.At(spec)) {
				return
			}
		}
	}
}

// isTestHelper reports whether the package only supports tests, judging by a name that ends in
// "test".
func (p *Package) isTestHelper() bool { return strings.HasSuffix(p.Dir, "test") }

// Imports yields each import path of the package's non-test files with its position.
func (p *Package) Imports() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, s := range p.Sources {
			if s.Test {
				continue
			}
			for name, at := range s.imports() {
				if !yield(name, at) {
					return
				}
			}
		}
	}
}

// calls yields the name and node of each reference to an imported package. For importPath "time",
// time.Now yields "Now".
func (s *Source) calls(importPath string) iter.Seq2[string, ast.Node] {
	local := ""
	for _, spec := range s.Syntax.Imports {
		if name, err := strconv.Unquote(spec.Path.Value); err == nil && name == importPath {
			local = path.Base(importPath)
			if spec.Name != nil {
				local = spec.Name.Name
			}
		}
	}
	return func(yield func(string, ast.Node) bool) {
		if local == "" {
			return
		}
		more := true
		ast.Inspect(s.Syntax, func(n ast.Node) bool {
			if sel, ok := n.(*ast.SelectorExpr); ok && more {
				if id, ok := sel.X.(*ast.Ident); ok && id.Name == local {
					more = yield(sel.Sel.Name, sel)
				}
			}
			return more
		})
	}
}
