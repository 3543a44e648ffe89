package archtest

import (
	"fmt"
	"go/ast"
	"iter"
	"slices"
)

// globPatternsAreLiteral requires the pattern of filepath.Glob and fs.Glob to be a string literal.
// A path that is only known at run time may contain metacharacters, and then silently matches the
// wrong files or none. Test files are exempt, because they choose their own paths.
func globPatternsAreLiteral(t *Tree) []string {
	var violations []string
	for _, importPath := range []string{"path/filepath", "io/fs"} {
		for s, call := range t.callsTo(importPath, "Glob") {
			if _, ok := call.Args[len(call.Args)-1].(*ast.BasicLit); !ok {
				violations = append(violations, fmt.Sprintf(
					"%s: glob pattern is not a literal; use fs.Glob(os.DirFS(dir), \"literal\") or os.ReadDir",
					s.At(call),
				))
			}
		}
	}
	return violations
}

// fileStepsStopAtFirstError keeps dependent file operations out of errors.Join, whose arguments
// all run even if an earlier one fails.
//
// A step that creates or renames a file may not be an argument at all. A step that destroys a file
// may follow an error value or a Close, which is how a temporary file is cleaned up, but no other
// call. Steps are recognized by name, so the rule misses those wrapped in a helper.
func fileStepsStopAtFirstError(t *Tree) []string {
	creates := []string{"Rename", "Link", "Symlink", "Mkdir", "MkdirAll", "Mkfifo", "WriteFile", "WriteText"}
	destroys := []string{"Remove", "RemoveAll", "Truncate", "Erase"}
	harmless := []string{"Close", "Errorf", "New"}
	var violations []string
	for s, join := range t.callsTo("errors", "Join") {
		afterStep := false
		for _, arg := range join.Args {
			call, ok := arg.(*ast.CallExpr)
			if !ok {
				continue
			}
			var name string
			if sel, ok := call.Fun.(*ast.SelectorExpr); ok {
				name = sel.Sel.Name
			}
			if slices.Contains(creates, name) || (afterStep && slices.Contains(destroys, name)) {
				violations = append(violations, fmt.Sprintf(
					"%s: %s inside errors.Join, which runs every step; check each error before the next step",
					s.At(call), name,
				))
			}
			afterStep = afterStep || !slices.Contains(harmless, name)
		}
	}
	return violations
}

// callsTo yields the calls, outside test files, of one function of an imported package. It skips
// calls without arguments.
func (t *Tree) callsTo(importPath, function string) iter.Seq2[*Source, *ast.CallExpr] {
	return func(yield func(*Source, *ast.CallExpr) bool) {
		for _, p := range t.Packages {
			for _, s := range p.Sources {
				if s.Test {
					continue
				}
				uses := map[ast.Node]bool{}
				for name, n := range s.calls(importPath) {
					uses[n] = name == function
				}
				for n := range ast.Preorder(s.Syntax) {
					if call, ok := n.(*ast.CallExpr); ok && uses[call.Fun] && len(call.Args) > 0 && !yield(s, call) {
						return
					}
				}
			}
		}
	}
}
