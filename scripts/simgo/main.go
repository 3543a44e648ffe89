// Simgo runs `go build` or `go test` with the patched runtime of the simulator, under which a seed
// decides everything that happens in a testing/synctest bubble.
//
//	go run ./scripts/simgo build -o bin/meridian-simulator ./cluster/chaos/simulator/worker
//
// The patch is an overlay that is generated from the installed Go source, which stays unchanged. It
// makes crypto/rand predictable, so it must never be part of a program that handles real keys.
// The files in the directory add explain how it works.
//
// `simgo check` prints why the installed Go is unsupported, or nothing, so that tests can skip.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "simgo:", err)
		os.Exit(1)
	}
}

var overlayFlag = regexp.MustCompile(`^--?overlay(=|$)`)

// overlay is the file format of the go command's flag -overlay.
type overlay struct{ Replace map[string]string }

// run runs the go command with args, under an overlay that replaces parts of the installed runtime and
// standard library with the simulator's deterministic versions. An -overlay in args is merged into it.
func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: simgo build|test [-overlay FILE] [FLAGS] PACKAGES, or simgo check")
	}
	out, err := exec.Command("go", "env", "GOROOT", "GOVERSION").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	root, release, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	if args[0] == "check" {
		if err := checkRelease(release); err != nil {
			fmt.Println(err)
		}
		return nil
	}

	replacements := overlay{Replace: map[string]string{}}
	if i := slices.Index(args, "-overlay"); i > 0 && i+1 < len(args) { // the caller's own, such as a mutant
		text, err := os.ReadFile(args[i+1])
		if err != nil {
			return err
		}
		if err := json.Unmarshal(text, &replacements); err != nil {
			return err
		}
		args = slices.Delete(args, i, i+2)
	}
	// The go command obeys only the last -overlay, so another one would drop the patch.
	if slices.ContainsFunc(args, overlayFlag.MatchString) {
		return errors.New("write -overlay FILE once, with one dash and without an equals sign")
	}

	patched, err := patchRelease(root, release)
	if err != nil {
		return err
	}
	temp, err := os.MkdirTemp("", "simgo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	// The go command rejects an overlay of files in the module cache, which is where GOTOOLCHAIN puts a
	// toolchain. Under another name, it accepts them.
	link := filepath.Join(temp, "go")
	if err := os.Symlink(root, link); err != nil {
		return err
	}
	for name, text := range patched {
		path := filepath.Join(temp, strings.ReplaceAll(name, "/", "_"))
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return err
		}
		replacements.Replace[filepath.Join(link, "src", name)] = path
	}
	text, err := json.Marshal(replacements)
	if err != nil {
		return err
	}
	overlayFile := filepath.Join(temp, "overlay.json")
	if err := os.WriteFile(overlayFile, text, 0o600); err != nil {
		return err
	}

	// With -trimpath, the build cache depends on neither the temporary directory nor the clone's path.
	args = slices.Insert(args, 1, "-trimpath", "-overlay", overlayFile)
	cmd := exec.Command(filepath.Join(link, "bin", "go"), args...)
	cmd.Env = append(os.Environ(), "GOROOT="+link, "GOTOOLCHAIN=local", "CGO_ENABLED=0")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

const advice = "set GOTOOLCHAIN=go1.26.8 and try again"

// checkRelease returns an error unless the simulator supports the given Go release.
func checkRelease(release string) error {
	number, _, _ := strings.Cut(release, " ") // a vendor may add to it, as in "go1.26.1 (Red Hat 1.26.1-1.el9)"
	if slices.Contains(supported, version.Lang(number)) {
		return nil
	}
	return fmt.Errorf("this is %s, but the simulator needs %s: %s", release, strings.Join(supported, " or "), advice)
}

// patchRelease patches the given Go release, or returns an error that names a supported one.
func patchRelease(root, release string) (map[string]string, error) {
	if err := checkRelease(release); err != nil {
		return nil, err
	}
	files, err := patch(filepath.Join(root, "src"))
	if err != nil {
		return nil, fmt.Errorf("cannot patch %s: %w; %s", release, err, advice)
	}
	return files, nil
}
