package tfstate

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/shellquote"
)

// Limits of the search for modules, which may begin in a home directory.
const (
	maxEntries     = 200_000
	maxScriptBytes = 64 << 10
)

// initFile is where `terraform init` stores a module's backend, if it has one.
const initFile = ".terraform/terraform.tfstate"

// moduleDirs returns the directories below the working directory that have a configuration or a state.
func moduleDirs() (dirs []string) {
	root, err := os.Getwd()
	if err != nil {
		return nil
	}
	visited := 0
	_ = fs.WalkDir(os.DirFS(root), ".", func(path string, e fs.DirEntry, err error) error {
		visited++
		switch {
		case visited > maxEntries:
			return fs.SkipAll
		case err != nil: // the program cannot read it either
		case e.IsDir() && slices.Contains([]string{".git", ".terraform", ".venv", "node_modules"}, e.Name()):
			return fs.SkipDir
		case isConfig(path), filepath.Ext(path) == stateSuffix:
			dirs = append(dirs, filepath.Join(root, filepath.Dir(path)))
		}
		return nil
	})
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// namedDirs returns the working directory, and those that the commands or their scripts name, as in -chdir=../module.
// It also reports whether they name Terraform.
func namedDirs(commands []string) (dirs []string, runsTerraform bool) {
	words := slices.Concat([]string{"."}, commands, shellquote.Words(strings.Join(commands, " ")))
	for _, w := range slices.Clone(words) {
		if info, err := os.Stat(w); err == nil && info.Mode().IsRegular() && info.Size() <= maxScriptBytes {
			script, _ := os.ReadFile(w)
			words = append(words, shellquote.Words(string(script))...)
		}
	}

	for _, w := range words {
		path := os.ExpandEnv(w)
		if strings.HasSuffix(path, stateSuffix) {
			path = filepath.Dir(path)
		}
		info, err := os.Stat(path)
		if err == nil && info.IsDir() {
			dir, _ := filepath.Abs(path)
			dirs = append(dirs, dir)
		}
		runsTerraform = runsTerraform || slices.Contains([]string{"terraform", "tofu"}, filepath.Base(path))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs), runsTerraform
}

var (
	// localBackend matches that backend's settings in HCL, in JSON, and in the file that `terraform init` writes.
	localBackend = regexp.MustCompile(`"local"[^{}]*\{[^{}]*\}`)
	pathSetting  = regexp.MustCompile(`\b(path|workspace_dir)"?\s*[=:]\s*"([^"]+)"`)
)

// configuredPaths returns the states and the directories of workspaces that the local backends of modules name.
func configuredPaths(modules []string) (states, workspaceDirs []string) {
	for _, dir := range modules {
		for _, name := range append(configFiles(dir), initFile) {
			text, _ := os.ReadFile(filepath.Join(dir, name))
			settings := strings.Join(localBackend.FindAllString(string(text), -1), "\n")
			for _, match := range pathSetting.FindAllStringSubmatch(settings, -1) {
				path := match[2]
				if !filepath.IsAbs(path) {
					path = filepath.Join(dir, path)
				}
				if match[1] == "path" {
					states = append(states, path)
				} else {
					workspaceDirs = append(workspaceDirs, path)
				}
			}
		}
	}
	return states, workspaceDirs
}

// configFiles returns the names of a module's configuration files.
func configFiles(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), "*.t*") // fails only on a malformed pattern
	return slices.DeleteFunc(names, func(name string) bool { return !isConfig(name) })
}

func isConfig(name string) bool {
	return slices.Contains([]string{".tf", ".tofu"}, filepath.Ext(strings.TrimSuffix(name, ".json")))
}
