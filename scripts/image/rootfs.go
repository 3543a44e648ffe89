package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const rootsHeader = "# Root certificates of Mozilla's NSS, under the Mozilla Public License 2.0 " +
	"(https://mozilla.org/MPL/2.0/).\n" +
	"# Source: the Go module golang.org/x/crypto/x509roots/fallback.\n"

// rootCertificates returns Mozilla's trusted roots as PEM. It omits roots that are trusted only under
// a constraint, such as a distrust date, which PEM cannot express.
//
// Linking the fallback package into the program would instead parse all roots at every start.
func rootCertificates() []byte {
	b := []byte(rootsHeader)
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			b = append(b, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return b
}

// rootFiles returns the image's file system as a tar archive. It takes the licence files from the
// program's directory, where scripts/notices writes them.
func rootFiles(binary string) ([]byte, error) {
	contents := map[string][]byte{"etc/ssl/certs/ca-certificates.crt": rootCertificates()}
	for name, source := range map[string]string{
		"bin/meridian":                 binary,
		"licenses/LICENSE":             filepath.Join(filepath.Dir(binary), "LICENSE"),
		"licenses/THIRD_PARTY_NOTICES": filepath.Join(filepath.Dir(binary), "THIRD_PARTY_NOTICES"),
	} {
		data, err := os.ReadFile(source)
		if err != nil {
			return nil, err
		}
		contents[name] = data
	}
	dir := func(name string, mode int64, owner int) tar.Header {
		return tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: mode, Uid: owner, Gid: owner}
	}
	file := func(name string, mode int64) tar.Header {
		return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: int64(len(contents[name]))}
	}
	const root = 0 // UID and GID; the container runs as user, who owns only the data directories
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range []tar.Header{
		dir("app/", 0o755, user), dir("app/data/", 0o755, user), // floci's
		dir("bin/", 0o755, root), file("bin/meridian", 0o755),
		dir("data/", 0o755, user),
		dir("etc/", 0o755, root), dir("etc/ssl/", 0o755, root), dir("etc/ssl/certs/", 0o755, root),
		file("etc/ssl/certs/ca-certificates.crt", 0o644),
		dir("licenses/", 0o755, root), file("licenses/LICENSE", 0o644), file("licenses/THIRD_PARTY_NOTICES", 0o644),
		dir("tmp/", 0o1777, root),
		// A new named volume gets its owner from the image's directory, and would otherwise belong to root.
		dir("tmp/localstack/", 0o755, user), dir("tmp/ministack-state/", 0o755, user),
		dir("var/", 0o755, root), dir("var/lib/", 0o755, root),
		dir("var/lib/localstack/", 0o755, user), // the data directory when the image replaces LocalStack's
	} {
		h.ModTime, h.Format = time.Unix(0, 0), tar.FormatUSTAR // fixed, so that the image is reproducible
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
		if _, err := w.Write(contents[h.Name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}
