package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestRelease packages the test binary twice, in place of meridian, and checks that the archives
// are identical and complete.
func TestRelease(t *testing.T) {
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	var archives [][]byte
	for range 2 {
		dir := t.TempDir()
		for path, text := range map[string][]byte{
			"linux-amd64/meridian":             text,
			"linux-amd64/LICENSE":              []byte("a licence"),
			"linux-amd64/THIRD_PARTY_NOTICES":  []byte("notices"),
			"common/completions/meridian.bash": []byte("a script"),
		} {
			path = filepath.Join(dir, path)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, text, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if err := release(dir, "v1", []string{"linux-amd64"}); err != nil {
			t.Fatal(err)
		}
		packed, err := os.ReadFile(filepath.Join(dir, "meridian-v1-linux-amd64.tar.gz"))
		if err != nil {
			t.Fatal(err)
		}
		archives = append(archives, packed)
		sums, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
		if want := fmt.Sprintf("%x  meridian-v1-linux-amd64.tar.gz\n", sha256.Sum256(packed)); err != nil || string(sums) != want {
			t.Errorf("checksums: %v\n%s, want\n%s", err, sums, want)
		}
	}
	if !bytes.Equal(archives[0], archives[1]) {
		t.Error("the archive is not reproducible")
	}
	z, err := gzip.NewReader(bytes.NewReader(archives[0]))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, strings.TrimPrefix(h.Name, "meridian-v1-linux-amd64/"))
		if !strings.HasSuffix(h.Name, ".cdx.json") {
			continue
		}
		var sbom bom
		if err := json.NewDecoder(r).Decode(&sbom); err != nil {
			t.Fatal(err)
		}
		if len(sbom.Components) == 0 || sbom.Components[0].Name != "std" || !strings.HasPrefix(sbom.Components[0].Version, "go1.") {
			t.Errorf("unexpected SBOM components: %+v", sbom.Components)
		}
	}
	if want := []string{"meridian", "meridian.cdx.json", "LICENSE", "THIRD_PARTY_NOTICES", "completions/meridian.bash"}; !slices.Equal(names, want) {
		t.Errorf("the archive has %q, want %q", names, want)
	}
}
