package archtest

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// relativeImport matches a static or dynamic import of another file. It does not match a type that JSDoc
// imports, as in import('./a.js').Name.
var relativeImport = regexp.MustCompile(`(?:from |import )'(\.[^']+)'|import\('(\.[^']+)'\)(?:[^.]|\.then|$)`)

// scriptsAreAcyclic forbids import cycles among JavaScript modules, whose order of initialization would
// depend on which one the browser loads first.
func scriptsAreAcyclic(t *Tree) []string {
	uses := map[string]map[string]string{}
	for _, file := range t.Files {
		if !strings.HasSuffix(file, ".js") {
			continue
		}
		text, err := fs.ReadFile(t.fsys, file)
		if err != nil {
			return []string{err.Error()}
		}
		uses[file] = map[string]string{}
		for _, match := range relativeImport.FindAllStringSubmatch(string(text), -1) {
			uses[file][path.Join(path.Dir(file), match[1]+match[2])] = file
		}
	}
	var violations []string
	for from, imported := range uses {
		for to := range imported {
			if reaches(uses, to, from, map[string]bool{}) {
				violations = append(violations, fmt.Sprintf("%s: import cycle with %s", from, to))
			}
		}
	}
	slices.Sort(violations)
	return violations
}
