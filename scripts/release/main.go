// Command release packs programs for people to download: an archive for each system, with the program's licence, its shell completions and
// a list of what it is made of (SBOM), and the checksums of all.
//
//	go run ./scripts/release -version v1.2.0 -o bin/release linux-amd64 darwin-arm64
//
// The directory has a subdirectory for each system, with the binary and the output of scripts/notices,
// and common/ with the files that go into every archive. The archives are reproducible.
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
	folder := flag.String("o", "bin/release", "folder of the programs, and of the archives")
	version := flag.String("version", "unknown", "version in the archives' names")
	flag.Parse()
	if err := release(*folder, *version, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// release writes the archive of each system, and the checksums.
func release(folder, version string, systems []string) error {
	var sums bytes.Buffer
	for _, system := range systems {
		name := "meridian-" + version + "-" + system
		packed, err := pack(folder, system, name, version)
		if err != nil {
			return fmt.Errorf("%s: %w", system, err)
		}
		if err := os.WriteFile(filepath.Join(folder, name+".tar.gz"), packed, 0o644); err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s.tar.gz\n", sha256.Sum256(packed), name)
	}
	return os.WriteFile(filepath.Join(folder, "SHA256SUMS"), sums.Bytes(), 0o644)
}

// pack makes the archive of one system. Everything in it is in a folder called name.
func pack(folder, system, name, version string) ([]byte, error) {
	program := filepath.Join(folder, system, "meridian")
	text, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
	built, err := buildinfo.ReadFile(program)
	if err != nil {
		return nil, err
	}
	parts, err := json.MarshalIndent(listParts(built, version), "", "  ")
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
		h := tar.Header{Typeflag: tar.TypeReg, Name: path.Join(name, file), Mode: mode, Size: int64(len(text)), ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR}
		if err := w.WriteHeader(&h); err != nil {
			return err
		}
		_, err := w.Write(text)
		return err
	}
	if err := add("meridian", 0o755, text); err != nil {
		return nil, err
	}
	if err := add("meridian.cdx.json", 0o644, append(parts, '\n')); err != nil {
		return nil, err
	}
	for _, file := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} {
		text, err := os.ReadFile(filepath.Join(folder, system, file))
		if err != nil {
			return nil, err
		}
		if err := add(file, 0o644, text); err != nil {
			return nil, err
		}
	}
	common := os.DirFS(filepath.Join(folder, "common"))
	err = fs.WalkDir(common, ".", func(file string, d fs.DirEntry, err error) error { // in the order of the names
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

// bom is what a program is made of, as CycloneDX 1.6 writes it.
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

// listParts reads the modules that Go wrote into the program, the standard library among them.
func listParts(built *debug.BuildInfo, version string) bom {
	b := bom{Format: "CycloneDX", Spec: "1.6", Version: 1, Metadata: metadata{component{Type: "application", Name: "meridian", Version: version, Ref: "meridian"}}}
	library := func(name, version string) {
		purl := "pkg:golang/" + name + "@" + version
		b.Components = append(b.Components, component{Type: "library", Name: name, Version: version, PURL: purl, Ref: purl})
	}
	library("std", built.GoVersion)
	for _, m := range built.Deps {
		m = cmp.Or(m.Replace, m)
		library(m.Path, m.Version)
	}
	return b
}
