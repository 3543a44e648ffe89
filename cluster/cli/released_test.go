package cli

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

var release = flag.String("release", "", "record the current interface in testdata/released under this release name")

// removed lists the elements of the last release's interface that were deliberately dropped, with the reason for
// each. The changelog has their upgrade steps.
var removed = map[string]string{
	"json restore .dueDeletions":          "no deletion is due at a restored Region's start",
	"json run .steps.ignored":             "a scenario no longer runs where its fault has no effect",
	"json status .adoptedKeyRings":        "it was always 0",
	"json status .inheritedBecause":       "status urges no prune",
	"json status .sealedBackups":          "every backup keeps deleted keys",
	"flag meridian env --endpoint string": "env uses the global --endpoint",
}

// TestReleasedInterfaceIsPreserved checks backward compatibility with the last release: commands,
// visible flags, -o json fields, environment variables, non-KMS HTTP routes, and the example commands in
// the manual and help. `make released` replaces the list with that of a new release.
func TestReleasedInterfaceIsPreserved(t *testing.T) {
	sizetest.Slow(t)
	lists, err := filepath.Glob("testdata/released/*.txt")
	if err != nil || len(lists) != 1 {
		t.Fatalf("want only the list of the last release, got %q, %v", lists, err)
	}
	text, err := os.ReadFile(lists[0])
	if err != nil {
		t.Fatal(err)
	}

	now := surface(t)
	version := strings.TrimSuffix(filepath.Base(lists[0]), ".txt")
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if removed[line] != "" {
			continue
		}
		if words, ok := strings.CutPrefix(line, "typed meridian "); ok {
			if err := validateCommandLine(shellWords(words)); err != nil {
				t.Errorf("release %s documented `meridian %s`, which now fails: %v", version, words, err)
			}
		} else if !now[line] {
			t.Errorf("missing since release %s: %s", version, line)
		}
	}

	if *release != "" && !t.Failed() {
		if err := os.Remove(lists[0]); err != nil {
			t.Fatal(err)
		}
		text := strings.Join(slices.Sorted(maps.Keys(now)), "\n") + "\n"
		if err := os.WriteFile(filepath.Join("testdata", "released", *release+".txt"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// surface returns the CLI's public interface as a set of lines in the format of testdata/released.
func surface(t *testing.T) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	collectCommands((&app{out: io.Discard, err: io.Discard, env: os.Getenv}).root(), found)
	for command := range manualCommands(t) {
		found["typed meridian "+command] = true
	}
	s := load(t)
	s.collectJSONFields(found)
	s.collectLiterals(t, found)
	return found
}

// collectCommands adds c and its subcommands to found, with their examples and visible flags.
func collectCommands(c *cobra.Command, found map[string]bool) {
	found["command "+c.CommandPath()] = true
	commandLine := regexp.MustCompile(`(?m)^ *(meridian (?:'[^'\n]*'|[^#|&;<>$"'\n])+)`)
	for _, example := range commandLine.FindAllStringSubmatch(c.Example, -1) {
		found["typed "+strings.TrimSpace(example[1])] = true
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		found[fmt.Sprintf("flag %s --%s %s", c.CommandPath(), f.Name, f.Value.Type())] = true
		if f.Shorthand != "" {
			found[fmt.Sprintf("flag %s -%s", c.CommandPath(), f.Shorthand)] = true
		}
	})
	for _, sub := range c.Commands() {
		collectCommands(sub, found)
	}
}

// source holds this package's type-checked syntax and the file names of its dependencies.
type source struct {
	set   *token.FileSet
	info  *types.Info
	funcs map[types.Object]*ast.FuncDecl
	files []string // Go files of this module that are linked into the binary
}

func load(t *testing.T) *source {
	t.Helper()
	sizetest.TrackSources(t)
	out, err := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,Standard,Module",
		"../../cmd/meridian").Output()
	if err != nil {
		t.Fatal(err)
	}
	type listed struct {
		ImportPath, Dir, Export string
		GoFiles                 []string
		Module                  *struct{ Main bool }
	}
	exports := map[string]string{}
	s := &source{set: token.NewFileSet(), info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}, funcs: map[types.Object]*ast.FuncDecl{}}
	var own listed
	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); {
		var p listed
		if err := in.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if p.Module != nil && p.Module.Main {
			for _, name := range p.GoFiles {
				s.files = append(s.files, filepath.Join(p.Dir, name))
			}
		}
		if p.ImportPath == reflect.TypeFor[app]().PkgPath() {
			own = p
		}
	}
	var files []*ast.File
	for _, name := range own.GoFiles {
		f, err := parser.ParseFile(s.set, filepath.Join(own.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	config := types.Config{Importer: importer.ForCompiler(s.set, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	if _, err := config.Check(own.ImportPath, s.set, files, s.info); err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.FuncDecl); ok {
				s.funcs[s.info.Defs[d.Name]] = d
			}
		}
	}
	return s
}

// collectJSONFields adds each command's -o json fields to found. It derives them from the types
// passed to jsonPrinters.
func (s *source) collectJSONFields(found map[string]bool) {
	for o, d := range s.funcs {
		if !buildsCommand(o) {
			continue
		}
		name := ""
		ast.Inspect(d, func(n ast.Node) bool {
			if kv, ok := n.(*ast.KeyValueExpr); ok && name == "" {
				if key, ok := kv.Key.(*ast.Ident); ok && key.Name == "Use" {
					name, _, _ = strings.Cut(s.constantPrefix(kv.Value), " ")
				}
			}
			return true
		})
		s.walkPrinted(d, map[types.Object]bool{o: true}, func(e ast.Expr) {
			fields(s.info.TypeOf(e), "", nil, func(path string) { found["json "+name+" "+path] = true })
			if literal, ok := e.(*ast.CompositeLit); ok {
				for _, one := range literal.Elts {
					if kv, ok := one.(*ast.KeyValueExpr); ok && s.constantPrefix(kv.Key) != "" {
						found["json "+name+" ."+s.constantPrefix(kv.Key)] = true
					}
				}
			}
		})
	}
}

// constantPrefix returns the value of a constant string expression, or the constant prefix of a
// concatenation.
func (s *source) constantPrefix(e ast.Expr) string {
	if v := s.info.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	if sum, ok := e.(*ast.BinaryExpr); ok {
		return s.constantPrefix(sum.X)
	}
	return ""
}

// buildsCommand reports whether the function o returns a *cobra.Command.
func buildsCommand(o types.Object) bool {
	results := o.Type().(*types.Signature).Results()
	return results.Len() > 0 && results.At(0).Type().String() == "*github.com/spf13/cobra.Command"
}

// jsonPrinters lists the methods that print their first argument with -o json.
var jsonPrinters = []string{"show", "showLine", "showWithSummary", "showChaos", "printJSON"}

// walkPrinted calls found for each expression that d, or a function it uses in this package, prints
// as JSON. It does not descend into functions that build other commands.
func (s *source) walkPrinted(d *ast.FuncDecl, seen map[types.Object]bool, found func(ast.Expr)) {
	ast.Inspect(d, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.SelectorExpr); ok && slices.Contains(jsonPrinters, f.Sel.Name) {
				found(n.Args[0])
			}
		case *ast.Ident:
			o := s.info.Uses[n]
			if f, ok := o.(*types.Func); ok {
				o = f.Origin()
			}
			if next := s.funcs[o]; next != nil && !seen[o] && !buildsCommand(o) {
				seen[o] = true
				s.walkPrinted(next, seen, found)
			}
		}
		return true
	})
}

// fields calls found with the path of every field that encoding/json writes for type t.
func fields(t types.Type, path string, within []types.Type, found func(string)) {
	if slices.Contains(within, t) {
		return
	}
	within = append(slices.Clip(within), t)
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		fields(u.Elem(), path, within, found)
	case *types.Slice:
		fields(u.Elem(), path, within, found)
	case *types.Array:
		fields(u.Elem(), path, within, found)
	case *types.Map:
		fields(u.Elem(), path+".*", within, found)
	case *types.Struct:
		for i := range u.NumFields() {
			f := u.Field(i)
			name, _, _ := strings.Cut(reflect.StructTag(u.Tag(i)).Get("json"), ",")
			switch {
			case name == "-" || !f.Exported() && !f.Embedded():
			case name == "" && f.Embedded():
				fields(f.Type(), path, within, found)
			default:
				if name == "" {
					name = f.Name()
				}
				found(path + "." + name)
				fields(f.Type(), path+"."+name, within, found)
			}
		}
	}
}

// collectLiterals adds the environment variables and non-KMS HTTP routes named in string literals
// to found.
func (s *source) collectLiterals(t *testing.T, found map[string]bool) {
	variable := regexp.MustCompile(`^(MERIDIAN|OTEL)_[A-Z0-9_]+$`)
	address := regexp.MustCompile(`^([A-Z]+ )?(/_|/metrics)`)
	for _, name := range s.files {
		f, err := parser.ParseFile(s.set, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.BasicLit:
				if text, err := strconv.Unquote(n.Value); err == nil && variable.MatchString(text) {
					found["variable "+text] = true
				}
			case *ast.CallExpr:
				called, ok := n.Fun.(*ast.SelectorExpr)
				if !ok || len(n.Args) == 0 {
					return true
				}
				first, ok := n.Args[0].(*ast.BasicLit)
				if !ok {
					return true
				}
				switch text, _ := strconv.Unquote(first.Value); {
				case slices.Contains([]string{"Getenv", "LookupEnv", "env"}, called.Sel.Name):
					found["variable "+text] = true
				case slices.Contains([]string{"Handle", "HandleFunc"}, called.Sel.Name) && address.MatchString(text):
					found["address "+text] = true
				}
			}
			return true
		})
	}
}
