package archtest

import (
	"fmt"
	"go/ast"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// packagesAreDocumented requires a package comment that starts with "Package <name>". Commands may
// use any wording, and test-only packages are exempt.
func packagesAreDocumented(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		documented, onlyTests := false, true
		for _, s := range p.Sources {
			onlyTests = onlyTests && s.Test
			name := s.Syntax.Name.Name
			start := "Package " + name + " "
			if name == "main" {
				start = ""
			}
			if s.Syntax.Doc != nil && strings.HasPrefix(s.Syntax.Doc.Text(), start) {
				documented = true
			}
		}
		if !documented && !onlyTests {
			violations = append(violations,
				fmt.Sprintf("%s: no package comment: describe the package's purpose, guarantees and usage", p.Dir))
		}
	}
	return violations
}

// exportedNamesAreDocumented requires a doc comment on every exported name. One comment covers a
// whole declaration block, or a run of functions with no blank line between them. Well-known
// methods such as String are exempt.
func exportedNamesAreDocumented(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		for _, s := range p.Sources {
			if s.Test || s.Generated || s.Syntax.Name.Name == "main" {
				continue
			}
			var prev *ast.FuncDecl // the previous declaration, if it is a documented function
			for _, d := range s.Syntax.Decls {
				f, ok := d.(*ast.FuncDecl)
				if !ok {
					prev = nil
					violations = append(violations, undocumented(s, d.(*ast.GenDecl))...)
					continue
				}
				continuesRun := prev != nil && s.line(prev.End())+1 == s.line(f.Pos())
				if f.Doc != nil || continuesRun {
					prev = f
					continue
				}
				prev = nil
				if needsDoc(f) {
					violations = append(violations, fmt.Sprintf("%s: exported %s has no comment", s.At(f), f.Name.Name))
				}
			}
		}
	}
	return violations
}

func undocumented(s *Source, d *ast.GenDecl) (violations []string) {
	if d.Tok == token.IMPORT || d.Doc != nil {
		return nil
	}
	for _, spec := range d.Specs {
		var names []*ast.Ident
		var doc, trailing *ast.CommentGroup
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			names, doc, trailing = []*ast.Ident{spec.Name}, spec.Doc, spec.Comment
		case *ast.ValueSpec:
			names, doc, trailing = spec.Names, spec.Doc, spec.Comment
		}
		for _, name := range names {
			if name.IsExported() && doc == nil && trailing == nil {
				violations = append(violations, fmt.Sprintf("%s: exported %s has no comment", s.At(name), name.Name))
			}
		}
	}
	return violations
}

// needsDoc reports whether f and its receiver are exported and f is not a well-known method.
func needsDoc(f *ast.FuncDecl) bool {
	if !f.Name.IsExported() || slices.Contains(wellKnown(), f.Name.Name) && f.Recv != nil {
		return false
	}
	if f.Recv == nil {
		return true
	}
	receiver := f.Recv.List[0].Type
	for {
		switch r := receiver.(type) {
		case *ast.StarExpr:
			receiver = r.X
		case *ast.IndexExpr:
			receiver = r.X
		case *ast.IndexListExpr:
			receiver = r.X
		case *ast.Ident:
			return r.IsExported()
		default:
			return true
		}
	}
}

func wellKnown() []string {
	return []string{
		"String", "GoString", "Format", "Error", "Unwrap", "Is", "As", "LogValue", "Len", "Less", "Swap",
		"MarshalJSON", "UnmarshalJSON", "MarshalText", "UnmarshalText", "MarshalBinary", "UnmarshalBinary",
		"MarshalCBOR", "UnmarshalCBOR", "ServeHTTP",
	}
}

// maxLines is the maximum length of a Go file, unless it is generated. Blank lines do not count, so that
// the limit does not discourage paragraphs.
const maxLines = 600

// filesAreShort limits Go files to maxLines lines, to keep each file on one subject.
func filesAreShort(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		for _, s := range p.Sources {
			if !s.Generated && s.Lines > maxLines {
				violations = append(violations,
					fmt.Sprintf("%s: %d nonblank lines, limit is %d: split the file by subject",
						s.Path, s.Lines, maxLines))
			}
		}
	}
	return violations
}

// link captures the target of a Markdown link, and heading captures the text of a heading.
var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.+)$`)
)

// linksResolve requires every relative Markdown link to point to an existing file and heading.
func linksResolve(t *Tree) []string {
	var violations []string
	for _, name := range t.Files {
		if path.Ext(name) != ".md" {
			continue
		}
		text, err := fs.ReadFile(t.fsys, name)
		if err != nil {
			violations = append(violations, err.Error())
			continue
		}
		for _, found := range link.FindAllStringSubmatch(string(text), -1) {
			if strings.Contains(found[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(found[1], "#")
			target := name
			if file != "" {
				target = path.Join(path.Dir(name), file)
			}
			_, err := fs.Stat(t.fsys, target)
			resolves := err == nil && (anchor == "" || slices.Contains(t.anchors(target), anchor))
			if !resolves {
				violations = append(violations, fmt.Sprintf("%s: link target %s not found", name, found[1]))
			}
		}
	}
	return violations
}

// anchors returns the link anchors of a Markdown file's headings: lower case, with hyphens for
// spaces and no punctuation.
func (t *Tree) anchors(file string) []string {
	text, err := fs.ReadFile(t.fsys, file)
	if err != nil {
		return nil
	}
	var names []string
	for _, found := range heading.FindAllStringSubmatch(string(text), -1) {
		names = append(names, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, found[1]))
	}
	return names
}
