package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// releasedFiles is a module in which one package mentions the types of another.
var releasedFiles = map[string]string{
	"go.mod": "module example.com/m\n\ngo 1.26\n",
	"api/api.go": `package api
type Fault struct{ Code int; text string }
func (f *Fault) Error() string { return f.text }
func NewFault(code int) *Fault { return nil }
type Level int
const Soft Level = 1
const Ratio = 0.25
type Store interface{ Get(key string) *Fault }
type Event interface{ event() }
type Created struct{}
func (Created) event() {}
type Queue[T any] struct{ Items []T }
func (q *Queue[E]) Push(E) {}
func Sum[N ~int | float64](n ...N) N { return 0 }
type base struct{ ID int }
func (base) Close() {}
type Key struct{ base }
type handle struct{}
func (handle) Release() {}
func Open() handle { return handle{} }
`,
	"region/node/node.go": `package node
import "example.com/m/api"
type Node struct{ api.Fault; Pending api.Queue[api.Level] }
func Serve(api.Store) *api.Fault { return nil }
`,
	"keyengine/level.go":  "package keyengine\nconst FeatureLevel = 1\n",
	"internal/old/old.go": "package old\nfunc Unused() {}\n",
	"cmd/m/main.go":       "package main\nfunc Unused() {}\nfunc main() {}\n",
}

// refactoredFiles renames and moves most of releasedFiles without breaking its importers.
var refactoredFiles = map[string]string{
	"go.mod":             releasedFiles["go.mod"],
	"keyengine/level.go": "package keyengine\nconst FeatureLevel = 2\n",
	"internal/errs/errs.go": `package errs
type Error struct{ Code int; message string; Added bool }
func (e *Error) Error() string { return e.message }
`,
	"api/api.go": `package api
import "example.com/m/internal/errs"
type Error = errs.Error
type Fault = Error
func NewError(status int) *Error { return nil }
func NewFault(status int) *Error { return NewError(status) }
type Mode int
type Level = Mode
const AuditOnly Mode = 1
const Soft = AuditOnly
const Ratio = 0.25
type Getter interface{ Get(name string) *Error }
type Store = Getter
type Event interface{ isEvent() }
type Created struct{}
func (Created) isEvent() {}
type FIFO[V any] struct{ Items []V }
func (q *FIFO[V]) Push(V) {}
type Queue[T any] = FIFO[T]
func Sum[V ~int | float64](values ...V) V { return 0 }
type common struct{ ID int }
func (common) Close() {}
type Key struct{ common }
type lease struct{}
func (lease) Release() {}
func Open() lease { return lease{} }
`,
	"region/node/node.go": `package node
import "example.com/m/api"
type Node struct{ api.Fault; Pending api.FIFO[api.Mode] }
func Serve(api.Getter) *api.Error { return nil }
`,
}

// writeModule writes files to a new directory, with every occurrence of before replaced by after.
func writeModule(t *testing.T, files map[string]string, before, after string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, before, after)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestCompatibility(t *testing.T) {
	snapshot := filepath.Join(t.TempDir(), "api.txt")
	if err := run(writeModule(t, releasedFiles, "", ""), snapshot, true); err != nil {
		t.Fatal(err)
	}
	if err := run(writeModule(t, refactoredFiles, "", ""), snapshot, false); err != nil {
		t.Fatalf("compatible refactoring was rejected: %v", err)
	}
	for _, tc := range []struct{ name, before, after, want string }{
		{"removed function", "func NewFault", "func newFault", "api.NewFault: removed"},
		{"removed alias", "type Level = Mode", "", "api.Level: removed"},
		{"removed generic alias", "type Queue[T any] = FIFO[T]", "", "api.Queue: removed"},
		{"removed package", "package node", "package main\n", "region/node.Serve: removed"},
		{"changed signature", "Serve(api.Getter)", "Serve(api.Getter, int)", "region/node.Serve: changed"},
		{"changed constant", "Mode = 1", "Mode = 2", "api.Soft: value changed"},
		{"added interface method", "Getter interface{", "Getter interface{ Put();", "api.Getter.Put: added"},
		{"copy instead of alias", "type Store = Getter", "type Store Getter", "region/node.Serve: changed"},
		{"field of a moved type", "Code int", "Status int", "api.Fault.Code: removed"},
		{"renamed embedded field", "{ api.Fault;", "{ api.Error;", "region/node.Node.Fault: removed"},
		{"promoted field", "ID int", "id int", "api.Key.ID: removed"},
		{"promoted method", "Close()", "close()", "api.Key.Close: removed"},
		{"method of an unexported type", "Release()", "release()", "api.handle.Release: removed"},
		{"method of a generic type", "Push(V)", "Push(V, int)", "Push: changed"},
		{"generic function", "values ...V", "values []V", "api.Sum: changed"},
		{"lost comparability", "Added bool", "added []int", "api.Fault: old is comparable"},
		{"lost implementation", "func (Created) isEvent() {}", "", "api.Created: no longer implements api.Event"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err := run(writeModule(t, refactoredFiles, tc.before, tc.after), snapshot, false)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want an error that contains %q", err, tc.want)
			}
		})
	}
}
