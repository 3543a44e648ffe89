// Command release builds the downloadable release archives and their checksums. Each platform's
// archive holds the binary, licences, shell completions and a software bill of materials (SBOM).
//
//	go run ./scripts/release -version v1.2.0 -o bin/release linux-amd64 darwin-arm64
//
// The -o directory must have a subdirectory for each platform, with the binary and the output of
// scripts/notices, and common/ with the files that go into every archive. The archives are
// reproducible.
package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"time"
)

func main() {
	dir := flag.String("o", "bin/release", "directory that holds the binaries and receives the archives")
	version := flag.String("version", "unknown", "version to put in the archive names")
	flag.Parse()
	if err := release(*dir, *version, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// release writes one archive per platform and a SHA256SUMS file to dir.
func release(dir, version string, systems []string) error {
	var sums bytes.Buffer
	for _, system := range systems {
		name := "meridian-" + version + "-" + system
		packed, err := pack(dir, system, name, version)
		if err != nil {
			return fmt.Errorf("%s: %w", system, err)
		}
		if err := os.WriteFile(filepath.Join(dir, name+".tar.gz"), packed, 0o644); err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s.tar.gz\n", sha256.Sum256(packed), name)
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), sums.Bytes(), 0o644)
}

// pack returns the tar.gz archive for one platform, with all files under the directory name. It holds
// the binary and licences from dir/system, a CycloneDX bill of materials, and everything in
// dir/common.
func pack(dir, system, name, version string) ([]byte, error) {
	binary := filepath.Join(dir, system, "meridian")
	text, err := os.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	built, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	sbom, err := json.MarshalIndent(newBOM(built, version), "", "  ")
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	w := tar.NewWriter(z)
	add := func(file string, mode int64, text []byte) error {
		h := tar.Header{
			Typeflag: tar.TypeReg,
			Name:     path.Join(name, file),
			Mode:     mode,
			Size:     int64(len(text)),
			ModTime:  time.Unix(0, 0),
			Format:   tar.FormatUSTAR,
		}
		if err := w.WriteHeader(&h); err != nil {
			return err
		}
		_, err := w.Write(text)
		return err
	}
	if err := add("meridian", 0o755, text); err != nil {
		return nil, err
	}
	if err := add("meridian.cdx.json", 0o644, append(sbom, '\n')); err != nil {
		return nil, err
	}
	for _, file := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} {
		text, err := os.ReadFile(filepath.Join(dir, system, file))
		if err != nil {
			return nil, err
		}
		if err := add(file, 0o644, text); err != nil {
			return nil, err
		}
	}
	common := os.DirFS(filepath.Join(dir, "common"))
	// Lexical order keeps the archive reproducible.
	err = fs.WalkDir(common, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(common, file)
		if err != nil {
			return err
		}
		return add(file, 0o644, text)
	})
	if err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	if err := z.Close(); err != nil {
		return nil, err
	}
	return packed.Bytes(), nil
}

// bom is a CycloneDX 1.6 software bill of materials.
type bom struct {
	Format     string      `json:"bomFormat"`
	Spec       string      `json:"specVersion"`
	Version    int         `json:"version"`
	Metadata   metadata    `json:"metadata"`
	Components []component `json:"components"`
}

type metadata struct {
	Component component `json:"component"`
}

type component struct {
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version"`
	PURL    string `json:"purl,omitempty"`
	Ref     string `json:"bom-ref"`
}

// newBOM lists the modules in a binary's build info, plus the standard library.
func newBOM(built *debug.BuildInfo, version string) bom {
	b := bom{
		Format:   "CycloneDX",
		Spec:     "1.6",
		Version:  1,
		Metadata: metadata{component{Type: "application", Name: "meridian", Version: version, Ref: "meridian"}},
	}
	library := func(name, version string) {
		purl := "pkg:golang/" + name + "@" + version
		b.Components = append(b.Components, component{
			Type:    "library",
			Name:    name,
			Version: version,
			PURL:    purl,
			Ref:     purl,
		})
	}
	library("std", built.GoVersion)
	for _, m := range built.Deps {
		m = cmp.Or(m.Replace, m)
		library(m.Path, m.Version)
	}
	return b
}
