// Command packages bundles the meridian binary as a Python wheel with a pytest fixture, and as an
// npm package for Node.js test runners. Both are installed from local files.
//
//	go run ./scripts/packages -version v1.2.0 -system linux-amd64 -program bin/meridian -o bin/packages
//
// Their sources are in cluster/packages. The binary's directory must also contain the output of
// scripts/notices. The packages are reproducible.
package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	out := flag.String("o", "bin/packages", "output directory")
	version := flag.String("version", "unknown", "version of the binary, as printed by git describe")
	system := flag.String("system", "linux-amd64", "target platform of the binary, as GOOS-GOARCH")
	program := flag.String("program", "bin/meridian", "path of the meridian binary")
	flag.Parse()
	if err := write(*out, "cluster/packages", *program, *version, *system); err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

const description = "A local multi-Region AWS KMS emulator for tests, with fault injection and a controllable clock"

// systems maps GOOS-GOARCH to pip's and npm's platform names. The binary is statically linked, so
// one wheel serves both glibc and musl.
var systems = map[string]struct{ wheel, os, cpu string }{
	"linux-amd64":  {"manylinux2014_x86_64.musllinux_1_1_x86_64", "linux", "x64"},
	"linux-arm64":  {"manylinux2014_aarch64.musllinux_1_1_aarch64", "linux", "arm64"},
	"darwin-amd64": {"macosx_12_0_x86_64", "darwin", "x64"},
	"darwin-arm64": {"macosx_12_0_arm64", "darwin", "arm64"},
}

// file is an entry in a package archive.
type file struct {
	name string
	mode int64
	text []byte
}

func write(out, sourceDir, program, version, system string) error {
	names, ok := systems[system]
	if !ok {
		return fmt.Errorf("unsupported platform %s: want linux or darwin with amd64 or arm64", system)
	}
	binary, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	module, err := readSources(filepath.Join(sourceDir, "python", "meridian_kms"), "meridian_kms/", ".py", ".pyi", ".typed")
	if err != nil {
		return err
	}
	readme, err := os.ReadFile(filepath.Join(sourceDir, "python", "README.md"))
	if err != nil {
		return err
	}
	nodeSources, err := readSources(filepath.Join(sourceDir, "node"), "", ".js", ".ts", ".md")
	if err != nil {
		return err
	}
	var licences []file
	for _, name := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} {
		text, err := os.ReadFile(filepath.Join(filepath.Dir(program), name))
		if err != nil {
			return err
		}
		licences = append(licences, file{name, 0o644, text})
	}
	version = packageVersion(version)
	tag := "py3-none-" + names.wheel
	wheel, err := packWheel("meridian_kms-"+version, version, tag, module, readme, binary, licences)
	if err != nil {
		return err
	}
	packageJSON, err := json.MarshalIndent(map[string]any{
		"name": "meridian-kms", "version": version, "description": description, "license": "Apache-2.0",
		"type": "module", "exports": "./index.js", "types": "./index.d.ts", "bin": map[string]string{"meridian": "meridian"},
		"os": []string{names.os}, "cpu": []string{names.cpu}, "engines": map[string]string{"node": ">=20"},
	}, "", "  ")
	if err != nil {
		return err
	}
	npm, err := packNPM(slices.Concat([]file{{"package.json", 0o644, packageJSON}, {"meridian", 0o755, binary}}, nodeSources, licences))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(out, "meridian_kms-"+version+"-"+tag+".whl"), wheel, 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "meridian-kms-"+version+"-"+system+".tgz"), npm, 0o644)
}

// readSources reads the files in dir that have one of the suffixes, and names them prefix+NAME.
func readSources(dir, prefix string, suffixes ...string) ([]file, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var files []file
	for _, entry := range entries {
		if !slices.Contains(suffixes, filepath.Ext(entry.Name())) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		files = append(files, file{prefix + entry.Name(), 0o644, text})
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no source files", dir)
	}
	return files, nil
}

// release matches a release version such as v1.2.3, whose number is valid for both pip and npm.
var release = regexp.MustCompile(`^v?([0-9]+\.[0-9]+\.[0-9]+)$`)

// packageVersion converts the output of git describe to a version that pip and npm accept. Untagged
// builds become 0.0.0+DESCRIPTION.
func packageVersion(version string) string {
	if found := release.FindStringSubmatch(version); found != nil {
		return found[1]
	}
	return "0.0.0+" + strings.Trim(regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(version), "."), ".")
}

// packWheel builds a Python wheel as specified by PEP 427.
func packWheel(name, version, tag string, module []file, readme, program []byte, licences []file) ([]byte, error) {
	info := name + ".dist-info/"
	var tags strings.Builder
	for platform := range strings.SplitSeq(strings.TrimPrefix(tag, "py3-none-"), ".") {
		fmt.Fprintf(&tags, "Tag: py3-none-%s\n", platform)
	}
	files := []file{
		{name + ".data/scripts/meridian", 0o755, program},
		{info + "METADATA", 0o644, fmt.Appendf(nil, "Metadata-Version: 2.1\nName: meridian-kms\nVersion: %s\nSummary: %s\nLicense: Apache-2.0\nRequires-Python: >=3.9\nRequires-Dist: pytest\nDescription-Content-Type: text/markdown\n\n%s", version, description, readme)},
		{info + "WHEEL", 0o644, []byte("Wheel-Version: 1.0\nGenerator: meridian\nRoot-Is-Purelib: false\n" + tags.String())},
		{info + "entry_points.txt", 0o644, []byte("[pytest11]\nmeridian = meridian_kms\n")},
	}
	files = slices.Concat(module, files)
	for _, f := range licences {
		files = append(files, file{info + "licenses/" + f.name, f.mode, f.text})
	}
	var record strings.Builder
	for _, f := range files {
		sum := sha256.Sum256(f.text)
		fmt.Fprintf(&record, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.text))
	}
	fmt.Fprintf(&record, "%sRECORD,,\n", info)
	var packed bytes.Buffer
	z := zip.NewWriter(&packed)
	for _, f := range append(files, file{info + "RECORD", 0o644, []byte(record.String())}) {
		h := &zip.FileHeader{Name: f.name, Method: zip.Deflate}
		h.SetMode(os.FileMode(f.mode))
		w, err := z.CreateHeader(h)
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(f.text); err != nil {
			return nil, err
		}
	}
	err := z.Close()
	return packed.Bytes(), err
}

// packNPM builds a tarball like `npm pack`, with all files under package/.
func packNPM(files []file) ([]byte, error) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	w := tar.NewWriter(z)
	for _, f := range files {
		h := tar.Header{Typeflag: tar.TypeReg, Name: "package/" + f.name, Mode: f.mode, Size: int64(len(f.text)), ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR}
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.text); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	err := z.Close()
	return packed.Bytes(), err
}
