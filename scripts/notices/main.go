// Command notices writes the licence notices that must accompany a Meridian binary.
//
//	go run ./scripts/notices -system linux-amd64 -o bin/release/linux-amd64 ./cmd/meridian
//
// It writes two files to the directory: Meridian's own LICENSE, and THIRD_PARTY_NOTICES. The latter
// covers the modules that the program links on that system, the standard library, and embedded
// assets, whose licences are embedded as *.LICENSE. A module without a licence file is an error.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

const header = `Third-party notices for Meridian

Meridian includes the software and fonts listed below. Each text is preceded by the components that
it applies to. The Go modules are unmodified. To obtain the source code of one, including those under
the Mozilla Public License, run "go mod download MODULE@VERSION".
`

var (
	licenceFile = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying)([-_][\w.-]+|\.md|\.txt|\.rst|\.mit|\.bsd)?$`)
	noticeFile  = regexp.MustCompile(`(?i)^(notice|patents|copyright)(\.md|\.txt)?$`)
)

func main() {
	out := flag.String("o", ".", "output directory")
	system := flag.String("system", runtime.GOOS+"-"+runtime.GOARCH, "GOOS-GOARCH of the program")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: notices [-system GOOS-GOARCH] [-o DIR] PACKAGE")
		os.Exit(2)
	}
	if err := write(*out, *system, flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

// goPackage is the part of the output of `go list` that locates licences.
type goPackage struct {
	ImportPath, Dir string
	Root            string // GOROOT, for the standard library
	Standard        bool
	EmbedFiles      []string
	Module          struct {
		Path, Version, Dir string
		Main               bool
	}
}

// linkedPackages returns the dependencies of program, followed by program itself.
func linkedPackages(system, program string) ([]goPackage, error) {
	goos, goarch, _ := strings.Cut(system, "-")
	var stderr bytes.Buffer
	const fields = "-json=ImportPath,Dir,Root,Standard,EmbedFiles,Module"
	cmd := exec.Command("go", "list", "-buildvcs=false", "-deps", fields, program)
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list %s: %w\n%s", program, err, &stderr)
	}
	var packages []goPackage
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p goPackage
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf("%s matches no package", program)
	}
	return packages, nil
}

func write(out, system, program string) error {
	packages, err := linkedPackages(system, program)
	if err != nil {
		return err
	}
	files := map[string]string{} // heading to path
	for _, p := range packages {
		if err := findLicences(p, files); err != nil {
			return err
		}
	}
	notices, err := render(files)
	if err != nil {
		return err
	}
	own, err := os.ReadFile(filepath.Join(packages[len(packages)-1].Module.Dir, "LICENSE"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(out, "LICENSE"), own, 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "THIRD_PARTY_NOTICES"), notices, 0o644)
}

// findLicences adds the licence and notice files that apply to p. It searches every directory from the
// package up to the module root, because code copied from another project keeps its own licence. files
// maps the title of each notice to its path. A dependency without a licence is an error.
func findLicences(p goPackage, files map[string]string) error {
	for _, name := range p.EmbedFiles {
		if asset, ok := strings.CutSuffix(path.Base(name), ".LICENSE"); ok {
			files[fmt.Sprintf("%s (embedded in %s)", asset, p.ImportPath)] = filepath.Join(p.Dir, name)
		}
	}
	if p.Module.Main {
		return nil
	}
	component, root := p.Module.Path+"@"+p.Module.Version, p.Module.Dir
	if p.Standard {
		component, root = "Go standard library", p.Root
	}
	rel, err := filepath.Rel(root, p.Dir)
	if err != nil {
		return err
	}
	licensed := false
	for dir := rel; ; dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(filepath.Join(root, dir))
		if err != nil {
			return err
		}
		for _, e := range entries {
			isLicence := licenceFile.MatchString(e.Name())
			isLegalText := isLicence || noticeFile.MatchString(e.Name())
			if !isLegalText || e.IsDir() || filepath.Ext(e.Name()) == ".go" {
				continue
			}
			licensed = licensed || isLicence
			files[component+": "+path.Join(filepath.ToSlash(dir), e.Name())] = filepath.Join(root, dir, e.Name())
		}
		if dir == "." {
			break
		}
	}
	switch {
	case licensed:
	case p.Standard:
		// Some distributions move LICENSE out of GOROOT. The vendored x/crypto has the same text.
		files[component+": LICENSE"] = filepath.Join(root, "src/vendor/golang.org/x/crypto/LICENSE")
	default:
		return fmt.Errorf("%s has no licence file, so package %s cannot be distributed", component, p.ImportPath)
	}
	return nil
}

// render prints each distinct text once, below the headings of all files that contain it.
func render(files map[string]string) ([]byte, error) {
	headings := map[string][]string{} // by text
	for _, heading := range slices.Sorted(maps.Keys(files)) {
		data, err := os.ReadFile(files[heading])
		if err != nil {
			return nil, err
		}
		text := strings.Trim(string(data), "\n")
		headings[text] = append(headings[text], heading)
	}
	byHeading := func(a, b string) int { return cmp.Compare(headings[a][0], headings[b][0]) }
	b := []byte(header)
	for _, text := range slices.SortedFunc(maps.Keys(headings), byHeading) {
		b = fmt.Appendf(b, "\n%s\n%s\n%s\n\n%s\n",
			strings.Repeat("=", 80), strings.Join(headings[text], "\n"), strings.Repeat("-", 80), text)
	}
	return b, nil
}
