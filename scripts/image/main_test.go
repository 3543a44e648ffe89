package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestArchive checks that the archive is reproducible and that every referenced blob is present
// with the right digest.
func TestArchive(t *testing.T) {
	dir := t.TempDir()
	writePlaceholders(t, dir, "LICENSE", "THIRD_PARTY_NOTICES")
	var written [][]byte
	for _, name := range []string{"first", "second"} {
		path := filepath.Join(dir, name)
		for _, arch := range []string{"amd64", "arm64"} {
			if err := os.WriteFile(filepath.Join(dir, arch), []byte("the program for "+arch), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := write(path, "meridian:1", []string{"amd64=" + filepath.Join(dir, "amd64"), "arm64=" + filepath.Join(dir, "arm64")}); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		written = append(written, b)
	}
	if !bytes.Equal(written[0], written[1]) {
		t.Error("the archive is not reproducible")
	}
	files := map[string][]byte{}
	for r := tar.NewReader(bytes.NewReader(written[0])); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if files[h.Name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		if strings.HasPrefix(name, "blobs/") && name != blobPath(digest(text)) {
			t.Errorf("%s has the digest %s", name, digest(text))
		}
	}
	var list []legacyManifest
	if err := json.Unmarshal(files["manifest.json"], &list); err != nil || len(list) != 2 {
		t.Fatalf("manifest.json: %v\n%s", err, files["manifest.json"])
	}
	for _, image := range list {
		if files[image.Config] == nil || files[image.Layers[0]] == nil {
			t.Errorf("%v references missing files", image)
		}
	}
	var named int
	check := func(m manifest) {
		for _, d := range append(m.Manifests, m.Layers...) {
			if named++; len(files[blobPath(d.Digest)]) != d.Size || d.Size == 0 {
				t.Errorf("%s has %d bytes, not %d", d.Digest, len(files[blobPath(d.Digest)]), d.Size)
			}
		}
	}
	var index manifest
	if err := json.Unmarshal(files["index.json"], &index); err != nil {
		t.Fatal(err)
	}
	check(index)
	if name := index.Manifests[0].Annotations["io.containerd.image.name"]; name != qualified(name) || !strings.HasSuffix(name, "/library/meridian:1") {
		t.Errorf("Kubernetes would not find the image under the name %s", name)
	}
	var both manifest
	if err := json.Unmarshal(files[blobPath(index.Manifests[0].Digest)], &both); err != nil {
		t.Fatal(err)
	}
	if check(both); named != 3 {
		t.Errorf("%d manifests are referenced, want one list and two images", named)
	}
}
