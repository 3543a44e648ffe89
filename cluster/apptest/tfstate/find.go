package tfstate

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Limits of the search for modules, which may begin in a home directory.
const (
	maxEntries     = 200_000
	maxScriptBytes = 64 << 10
)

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
		case slices.Contains([]string{".tf", ".tofu", stateSuffix}, filepath.Ext(strings.TrimSuffix(path, ".json"))):
			dirs = append(dirs, filepath.Join(root, filepath.Dir(path)))
		}
		return nil
	})
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

var word = regexp.MustCompile(`[^\s"'=;&|()<>]+`)

// namedDirs returns the working directory, and those that the commands or their scripts name, as in -chdir=../module.
// It also reports whether they name Terraform.
func namedDirs(commands []string) (dirs []string, runsTerraform bool) {
	words := slices.Concat([]string{"."}, commands, word.FindAllString(strings.Join(commands, " "), -1))
	for _, w := range slices.Clone(words) {
		if info, err := os.Stat(w); err == nil && info.Mode().IsRegular() && info.Size() <= maxScriptBytes {
			script, _ := os.ReadFile(w)
			words = append(words, word.FindAllString(string(script), -1)...)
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

// checkBackends rejects a module that was initialized with a remote state, which no Guard can lock. One in S3 is out of
// the program's reach, like all of AWS.
func checkBackends(dirs []string) error {
	for _, dir := range dirs {
		text, _ := os.ReadFile(filepath.Join(dir, ".terraform", "terraform"+stateSuffix)) // missing without a backend
		var initialized struct{ Backend struct{ Type string } }
		_ = json.Unmarshal(text, &initialized)
		if kind := initialized.Backend.Type; !slices.Contains([]string{"", "local", "s3"}, kind) {
			return usersStateError(fmt.Sprintf("the %.40q backend of %s", kind, dir))
		}
	}
	return nil
}
