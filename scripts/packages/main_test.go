package main

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakeProgram returns the path of a placeholder binary with licence files next to it.
func fakeProgram(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"meridian", "LICENSE", "THIRD_PARTY_NOTICES"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("text of "+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "meridian")
}

func TestPackagesHaveLicences(t *testing.T) {
	out := t.TempDir()
	if err := write(out, "../../cluster/packages", fakeProgram(t), "v1.2.3", "darwin-arm64"); err != nil {
		t.Fatal(err)
	}
	wheel, err := zip.OpenReader(filepath.Join(out, "meridian_kms-1.2.3-py3-none-macosx_12_0_arm64.whl"))
	if err != nil {
		t.Fatal(err)
	}
	defer wheel.Close()
	for _, name := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} {
		text, err := fs.ReadFile(wheel, "meridian_kms-1.2.3.dist-info/licenses/"+name)
		if string(text) != "text of "+name {
			t.Errorf("%s in the wheel: %q, %v", name, text, err)
		}
		text, err = exec.CommandContext(t.Context(), "tar", "-xzOf", filepath.Join(out, "meridian-kms-1.2.3-darwin-arm64.tgz"), "package/"+name).Output()
		if string(text) != "text of "+name {
			t.Errorf("%s in the npm package: %q, %v", name, text, err)
		}
	}
}

func TestPytestFixtureIsolatesAccounts(t *testing.T) {
	if _, err := exec.LookPath("pytest"); err != nil {
		t.Skip("pytest is not installed")
	}
	cmd := exec.CommandContext(t.Context(), "pytest", "-q", "-p", "no:cacheprovider", "-p", "meridian_kms", "testdata/test_accounts.py")
	cmd.Env = append(os.Environ(), "PYTHONPATH=../../cluster/packages/python", "PYTHONDONTWRITEBYTECODE=1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("pytest: %v\n%s", err, out)
	}
}

// TestPackagesAreReproducible also checks that the binary in the wheel has the executable bit,
// which pip relies on.
func TestPackagesAreReproducible(t *testing.T) {
	program := fakeProgram(t)
	packed := map[string][]byte{}
	for range 2 {
		out := t.TempDir()
		if err := write(out, "../../cluster/packages", program, "v1.2.3", "linux-arm64"); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"meridian_kms-1.2.3-py3-none-manylinux2014_aarch64.musllinux_1_1_aarch64.whl", "meridian-kms-1.2.3-linux-arm64.tgz"} {
			text, err := os.ReadFile(filepath.Join(out, name))
			if err != nil {
				t.Fatal(err)
			}
			if before, ok := packed[name]; ok && !bytes.Equal(before, text) {
				t.Errorf("%s is not reproducible", name)
			}
			packed[name] = text
			if !strings.HasSuffix(name, ".whl") {
				continue
			}
			z, err := zip.NewReader(bytes.NewReader(text), int64(len(text)))
			if err != nil {
				t.Fatal(err)
			}
			i := 0
			for i < len(z.File) && !strings.HasSuffix(z.File[i].Name, ".data/scripts/meridian") {
				i++
			}
			if i == len(z.File) || z.File[i].Mode()&0o111 == 0 {
				t.Errorf("%s contains no executable meridian binary", name)
			}
		}
	}
}

func TestPackageVersion(t *testing.T) {
	for version, want := range map[string]string{
		"v1.2.3": "1.2.3", "35bdf0a1-dirty": "0.0.0+35bdf0a1.dirty", "v1.2.3-4-g35bdf0a1": "0.0.0+v1.2.3.4.g35bdf0a1", "unknown": "0.0.0+unknown",
	} {
		if got := packageVersion(version); got != want {
			t.Errorf("%s becomes %s, want %s", version, got, want)
		}
	}
}
