package archtest

import (
	"fmt"
	"go/ast"
	"maps"
	"slices"
	"strings"
)

// bannedImports maps each import path that the key engine must not use, including its subpackages,
// to the reason.
func bannedImports() map[string]string {
	return map[string]string{
		"os":            "it must not access files, the environment or the process",
		"net":           "it must not access the network",
		"syscall":       "it must not make system calls",
		"log":           "it must emit events instead of logging",
		"math/rand":     "the caller must supply randomness",
		"crypto/rand":   "the caller must supply randomness",
		"sync":          "it must be single-threaded",
		"runtime":       "it must not depend on the Go runtime's state",
		"unsafe":        "it must not depend on memory layout",
		"hash/maphash":  "maphash seeds differ between processes",
		"io/ioutil":     "it must not access files",
		"path/filepath": "it must not access files",
		"testing":       "only tests may import testing",

		module + "/keyengine/keyring":   "it must handle only the IDs of key material, never its bytes",
		module + "/keyengine/primitive": "it must leave cryptography to its caller",
	}
}

// allowedTimeNames lists the names in package time that the key engine may use. None of them reads
// the clock.
func allowedTimeNames() []string {
	return []string{
		"Time", "Duration", "Month", "UTC", "Unix", "UnixMilli", "Date", "Parse", "ParseDuration",
		"Nanosecond", "Microsecond", "Millisecond", "Second", "Minute", "Hour",
		"RFC3339", "RFC3339Nano", "RFC1123", "DateOnly", "DateTime", "TimeOnly",
	}
}

// isEngine reports whether a directory belongs to the deterministic key engine: all of keyengine
// except keyring and primitive, which handle key material.
func isEngine(dir string) bool {
	component := dirPrefix(dir, 2)
	handlesMaterial := component == "keyengine/keyring" || component == "keyengine/primitive"
	return strings.HasPrefix(dir+"/", "keyengine/") && !handlesMaterial
}

// enginePackages returns the packages of the key engine, and those of this module that they import.
func enginePackages(t *Tree) []*Package {
	var engine []*Package
	for _, p := range t.Packages {
		if isEngine(p.Dir) && !p.isTestHelper() {
			engine = append(engine, p)
		}
	}
	for i := 0; i < len(engine); i++ {
		imported := maps.Collect(engine[i].Imports())
		for _, p := range t.Packages {
			if imported[module+"/"+p.Dir] != "" && !slices.Contains(engine, p) {
				engine = append(engine, p)
			}
		}
	}
	return engine
}

// engineIsPure keeps the key engine deterministic by forbidding I/O, clocks, randomness and
// concurrency, also in the helpers that it imports. Test files and test helper packages are exempt.
func engineIsPure(t *Tree) []string {
	var violations []string
	for _, p := range enginePackages(t) {
		for _, s := range p.Sources {
			if s.Test {
				continue
			}
			violations = slices.Concat(violations, impureImports(s), clockUses(s), concurrency(s))
		}
	}
	return violations
}

// impureImports reports a file's imports of bannedImports and of the packages below them.
func impureImports(s *Source) (violations []string) {
	banned := bannedImports()
	for path, at := range s.imports() {
		if path == "net/netip" { // value types only, no I/O
			continue
		}
		for _, prefix := range slices.Sorted(maps.Keys(banned)) {
			if path == prefix || strings.HasPrefix(path, prefix+"/") {
				violations = append(violations, fmt.Sprintf("%s: the engine imports %s: %s", at, path, banned[prefix]))
			}
		}
	}
	return violations
}

// clockUses reports a file's uses of package time, apart from allowedTimeNames.
func clockUses(s *Source) (violations []string) {
	for name, n := range s.calls("time") {
		if !slices.Contains(allowedTimeNames(), name) {
			violations = append(violations, fmt.Sprintf("%s: the engine uses time.%s: the caller must supply the time",
				s.At(n), name))
		}
	}
	return violations
}

// concurrency reports the go statements, select statements and channel types in a file.
func concurrency(s *Source) (violations []string) {
	ast.Inspect(s.Syntax, func(n ast.Node) bool {
		kind := ""
		switch n.(type) {
		case *ast.GoStmt:
			kind = "a goroutine"
		case *ast.SelectStmt:
			kind = "a select"
		case *ast.ChanType:
			kind = "a channel"
		}
		if kind != "" {
			violations = append(violations,
				fmt.Sprintf("%s: the engine has %s: it must be single-threaded", s.At(n), kind))
		}
		return true
	})
	return violations
}

// noInit forbids init functions, so that importing a package has no side effects.
func noInit(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		for _, s := range p.Sources {
			for _, d := range s.Syntax.Decls {
				if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
					violations = append(violations,
						fmt.Sprintf("%s: func init is not allowed: use an explicit constructor", s.At(f)))
				}
			}
		}
	}
	return violations
}

// testsDoNotSleep forbids time.Sleep in tests, which should wait for events instead. Packages that
// use testing/synctest are exempt, because they sleep in virtual time.
func testsDoNotSleep(t *Tree) []string {
	var violations []string
	for _, p := range t.Packages {
		if slices.ContainsFunc(p.Sources, (*Source).usesSynctest) {
			continue
		}
		for _, s := range p.Sources {
			if !s.Test {
				continue
			}
			for name, n := range s.calls("time") {
				if name == "Sleep" {
					violations = append(violations,
						fmt.Sprintf("%s: time.Sleep in a test: wait for an event, or use testing/synctest", s.At(n)))
				}
			}
		}
	}
	return violations
}

// usesSynctest reports whether s is a test file that imports testing/synctest.
func (s *Source) usesSynctest() bool {
	for path := range s.imports() {
		if s.Test && path == "testing/synctest" {
			return true
		}
	}
	return false
}
