package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func goRoot(t *testing.T) string {
	t.Helper()
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// writeFiles creates executable files below dir.
func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnsupportedGo(t *testing.T) {
	changed := t.TempDir()
	writeFiles(t, changed, map[string]string{"src/" + edits[0].file: "package runtime\n"})
	for release, cause := range map[string]string{
		"go1.25.3":  "this is go1.25.3",
		"go1.99rc1": "this is go1.99rc1",
		"go1.27.3":  edits[0].file,
		"go1.26.9":  edits[0].file,

		"go1.26.9 (Red Hat 1.26.9-1.el9)": edits[0].file,
		"go1.26.9 X:nodwarf5":             edits[0].file,
		"go1.26.9-microsoft":              edits[0].file,
	} {
		_, err := patchRelease(changed, release)
		if err == nil || !strings.Contains(err.Error(), cause) || !strings.Contains(err.Error(), "GOTOOLCHAIN=go1.") {
			t.Errorf("%s: got %v, want the cause and the next step", release, err)
		}
	}
}

func TestPatchApplies(t *testing.T) {
	if err := checkRelease(runtime.Version()); err != nil {
		t.Skip(err)
	}
	if _, err := patchRelease(goRoot(t), runtime.Version()); err != nil {
		t.Error(err)
	}
}

func TestOverlayCannotReplacePatch(t *testing.T) {
	for _, args := range [][]string{{"build", "-overlay=missing.json"}, {"build", "--overlay", "missing.json"}} {
		if err := run(args); err == nil || !strings.Contains(err.Error(), "-overlay FILE") {
			t.Errorf("%q: got %v, want the supported form", args, err)
		}
	}
}

// TestDownloadedToolchain builds with a GOROOT inside the module cache, where GOTOOLCHAIN puts one.
func TestDownloadedToolchain(t *testing.T) {
	if os.Getenv("MERIDIAN_SIMULATOR") == "" {
		t.Skip("compiles the patched runtime unless it is cached: `make replay` runs it")
	}
	cache, module := t.TempDir(), t.TempDir()
	root := filepath.Join(cache, "toolchain@v0.0.1")
	if err := os.Symlink(goRoot(t), root); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, module, map[string]string{
		"go.mod":       "module example\n",
		"main.go":      "package main\n\nfunc main() {}\n",
		"overlay.json": `{"Replace": {"` + root + `/src/runtime/sim.go": ""}}`,
	})
	t.Chdir(module)
	t.Setenv("GOMODCACHE", cache)
	t.Setenv("GOROOT", root)
	t.Setenv("GOTOOLCHAIN", "local")
	t.Setenv("PATH", filepath.Join(root, "bin")+string(filepath.ListSeparator)+os.Getenv("PATH"))

	out, err := exec.Command("go", "build", "-n", "-overlay", "overlay.json").CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("GOMODCACHE")) || goRoot(t) != root {
		t.Fatalf("the go command does not treat %s as a downloaded toolchain: %v: %.300s", root, err, out)
	}
	if err := run([]string{"build", "-o", "patched"}); err != nil {
		t.Fatal(err)
	}
	binary, err := os.ReadFile("patched")
	if err != nil || !bytes.Contains(binary, []byte(marker)) {
		t.Errorf("the program lacks the patch: %v", err)
	}
}
