// Command apicheck fails if a module's exported Go API is incompatible with the last release.
//
//	apicheck [-write] MODULE_DIR SNAPSHOT
//
// It covers every package that another module can import, as built for this machine without build
// tags. The rules are those of golang.org/x/exp/apidiff, which does not compare the type sets of
// constraints. With -write, it replaces the snapshot with the current API instead.
//
// It is a separate module so that programs that import Meridian do not inherit its dependencies.
package main

import (
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// levelIncrease starts the one report that is not a break: the feature level is meant to increase.
const levelIncrease = "keyengine.FeatureLevel: value changed"

func main() {
	write := flag.Bool("write", false, "replace the snapshot with the current API")
	flag.Parse()
	if flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage: apicheck [-write] MODULE_DIR SNAPSHOT")
		os.Exit(2)
	}
	if err := run(flag.Arg(0), flag.Arg(1), *write); err != nil {
		fmt.Fprintln(os.Stderr, "apicheck:", err)
		os.Exit(1)
	}
}

// run compares the API of the module in dir with the released one in the file snapshot, and returns an
// error that lists the incompatible changes. If write is set, it replaces the snapshot instead.
func run(dir, snapshot string, write bool) error {
	m, err := loadModule(dir)
	if err != nil {
		return err
	}
	source := flatten(m) // the whole API as the Go source of one package, which is the format of a snapshot
	current, err := typeCheck("current API", source, m.importer)
	if err != nil {
		return err
	}
	if write {
		return os.WriteFile(snapshot, source, 0o644)
	}
	source, err = os.ReadFile(snapshot)
	if err != nil {
		return err
	}
	released, err := typeCheck(snapshot, source, m.importer)
	if err != nil {
		return err
	}
	var breaks []string
	for _, change := range apidiff.Changes(released, current).Changes {
		// unmangle restores the package-qualified names that flatten replaced.
		message := unmangle(change.Message)
		expected := strings.HasPrefix(message, levelIncrease) // the constant FeatureLevel is meant to change
		if !change.Compatible && !expected {
			breaks = append(breaks, message)
		}
	}
	if len(breaks) == 0 {
		return nil
	}
	slices.Sort(breaks)
	return errors.New("the Go API is incompatible with the last release:\n\t" + strings.Join(breaks, "\n\t") +
		"\nKeep each released name and signature, if necessary as a deprecated alias or wrapper.")
}

// typeCheck turns the output of [flatten] into a package that apidiff can compare.
func typeCheck(name string, source []byte, importer types.Importer) (*types.Package, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	config := types.Config{Importer: importer, IgnoreFuncBodies: true}
	pkg, err := config.Check("api", fset, []*ast.File{file}, nil)
	if err != nil {
		return nil, err
	}
	// apidiff does not recognize "type Old[T any] = New[T]" as a rename. Bind Old directly to the
	// generic type New, which Go source cannot express.
	for _, name := range pkg.Scope().Names() {
		if old, ok := strings.CutPrefix(name, forwardPrefix); ok {
			target := types.Unalias(pkg.Scope().Lookup(name).Type()).(*types.Named)
			pkg.Scope().Insert(types.NewTypeName(token.NoPos, pkg, old, target.Origin()))
		}
	}
	return pkg, nil
}
