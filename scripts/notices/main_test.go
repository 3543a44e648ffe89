package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// generate returns the third-party notices of a program.
func generate(t *testing.T, system, program string) (string, error) {
	out := t.TempDir()
	if err := write(out, system, program); err != nil {
		return "", err
	}
	text, err := os.ReadFile(filepath.Join(out, "THIRD_PARTY_NOTICES"))
	return string(text), err
}

func TestMeridianNotices(t *testing.T) {
	notices, err := generate(t, "linux-amd64", "../../cmd/meridian")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"Go standard library: LICENSE", "github.com/hashicorp/raft@v", "Mozilla Public License, version 2.0",
		": NOTICE.txt", "SIL Open Font License", "preact (embedded in",
	} {
		if !strings.Contains(notices, want) {
			t.Errorf("notices lack %q", want)
		}
	}
}

func TestOnlyLinkedPackagesNeedLicences(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"go.mod": "module m\ngo 1.26\nrequire (\nexample.com/a v1.0.0\nexample.com/b v1.0.0\n)\n" +
			"replace example.com/a => ./a\nreplace example.com/b => ./b\n",
		"LICENSE":          "own licence",
		"main.go":          "package main\nimport _ \"example.com/a/copied\"\nfunc main() {}",
		"main_darwin.go":   "package main\nimport _ \"example.com/b\"",
		"a/go.mod":         "module example.com/a",
		"a/COPYING":        "licence of a",
		"a/copied/c.go":    "package copied",
		"a/copied/LICENSE": "licence of copied code",
		"a/unused/LICENSE": "licence of unused code",
		"b/go.mod":         "module example.com/b",
		"b/license_b.go":   "package b",
		"b/NOTICE":         "a notice is not a licence",
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)

	notices, err := generate(t, "linux-amd64", ".")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"licence of a": true, "licence of copied code": true, "licence of unused code": false, "example.com/b": false,
	} {
		if got := strings.Contains(notices, text); got != want {
			t.Errorf("notices contain %q: %t, want %t", text, got, want)
		}
	}
	const want = "example.com/b@v1.0.0 has no licence file"
	if _, err := generate(t, "darwin-arm64", "."); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error that contains %q", err, want)
	}
}
