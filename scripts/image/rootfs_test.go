package main

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// writePlaceholders creates files in dir that contain their own names.
func writePlaceholders(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// imageFile returns a file of the image, which must be readable by the image's user.
func imageFile(t *testing.T, name string) []byte {
	t.Helper()
	_, data := imageEntry(t, name)
	return data
}

func imageEntry(t *testing.T, name string) (*tar.Header, []byte) {
	t.Helper()
	dir := t.TempDir()
	writePlaceholders(t, dir, "meridian", "LICENSE", "THIRD_PARTY_NOTICES")
	layer, err := rootFiles(filepath.Join(dir, "meridian"))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(bytes.NewReader(layer)); ; {
		h, err := r.Next()
		if err != nil {
			t.Fatalf("the image has no world-readable %s: %v", name, err)
		}
		if h.Name == name && h.Mode&0o004 != 0 {
			data, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			return h, data
		}
	}
}

// The server must be able to write where the other emulators keep their data. A new named volume also gets
// its owner from the image's directory.
func TestImageUserOwnsDataDirectories(t *testing.T) {
	for _, name := range []string{
		"app/", "app/data/", "data/", "tmp/localstack/", "tmp/ministack-state/", "var/lib/localstack/",
	} {
		if h, _ := imageEntry(t, name); h.Uid != user {
			t.Errorf("%s belongs to user %d, want %d", name, h.Uid, user)
		}
	}
}

// TestImageTrustsAWS checks the first file in which crypto/x509 looks for roots on Linux.
func TestImageTrustsAWS(t *testing.T) {
	rest := imageFile(t, "etc/ssl/certs/ca-certificates.crt")
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			t.Fatal("the image does not trust Amazon's root certificates")
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(cert.Subject.CommonName, "Amazon Root CA") {
			return
		}
	}
}

func TestImageHasLicences(t *testing.T) {
	for _, name := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} {
		if got := imageFile(t, "licenses/"+name); string(got) != name {
			t.Errorf("%s contains %q", name, got)
		}
	}
	dir := t.TempDir()
	writePlaceholders(t, dir, "meridian", "LICENSE")
	if _, err := rootFiles(filepath.Join(dir, "meridian")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("image without notices: got %v, want a missing file", err)
	}
}
