package archtest

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"io/fs"
	"strings"
)

// releasedAPI is the exported API of the last release, as scripts/apicheck records it.
const releasedAPI = "scripts/apicheck/released/meridian.txt"

// packagesHaveOneHome enforces the rule of ARCHITECTURE.md: a new package goes in
// LAYER/internal/NAME, unless a higher layer imports it. Go cannot withdraw an importable name, so
// each public package must be released already or be needed by a higher layer.
func packagesHaveOneHome(t *Tree) []string {
	released, err := fs.ReadFile(t.fsys, releasedAPI)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return []string{err.Error()}
	}
	importedByOtherLayer := map[string]bool{}
	for _, p := range t.Packages {
		for _, s := range p.Sources {
			for _, spec := range s.Syntax.Imports {
				dir, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), Module+"/")
				// Only a test helper is justified by the imports of tests.
				needed := !s.Test || strings.HasSuffix(dir, "test")
				if ours && needed && dirPrefix(dir, 1) != dirPrefix(p.Folder, 1) {
					importedByOtherLayer[dir] = true
				}
			}
		}
	}
	var violations []string
	for _, p := range t.Packages {
		if !t.isPublic(p) || importedByOtherLayer[p.Folder] {
			continue
		}
		// In the snapshot of the released API, scripts/apicheck writes a/b.Name as X_a_b__Name.
		namePrefix := " X_" + strings.ReplaceAll(p.Folder, "/", "_") + "__"
		if !bytes.Contains(released, []byte(namePrefix)) {
			violations = append(violations, fmt.Sprintf(
				"%s: no higher layer imports this new package; move it to %s/internal",
				p.Folder, dirPrefix(p.Folder, 1),
			))
		}
	}
	return violations
}

// isPublic reports whether p belongs to this module and has names that other modules can import.
func (t *Tree) isPublic(p *Package) bool {
	if strings.Contains("/"+p.Folder+"/", "/internal/") {
		return false
	}
	if _, err := fs.Stat(t.fsys, p.Folder+"/go.mod"); err == nil {
		return false
	}
	for _, s := range p.Sources {
		if !s.Test && s.Syntax.Name.Name != "main" && exportsName(s.Syntax) {
			return true
		}
	}
	return false
}

// exportsName reports whether a file declares an exported package-level name.
func exportsName(file *ast.File) bool {
	for _, decl := range file.Decls {
		exported := false
		ast.Inspect(decl, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GenDecl:
				return true
			case *ast.FuncDecl:
				exported = n.Recv == nil && n.Name.IsExported()
			case *ast.TypeSpec:
				exported = exported || n.Name.IsExported()
			case *ast.ValueSpec:
				for _, name := range n.Names {
					exported = exported || name.IsExported()
				}
			}
			return false
		})
		if exported {
			return true
		}
	}
	return false
}
