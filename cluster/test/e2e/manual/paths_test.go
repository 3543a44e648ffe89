package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// mentionedFile matches the path of a page, example or deployment file, relative to the root.
var mentionedFile = regexp.MustCompile(`\b(?:docs|cluster/examples|cluster/deploy)/[\w/-]+\.[a-z]+\b|\bscripts/[\w/-]+\.sh\b`)

// TestMentionedFilesExist checks the paths that messages, help, the console and comments send a reader to.
func TestMentionedFilesExist(t *testing.T) {
	sizetest.Slow(t)
	repository := os.DirFS(root)
	found := 0
	visit := func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		isTest := strings.HasSuffix(name, "_test.go") || strings.Contains(name, "/testdata/")
		if isTest || !isSource(name) {
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		for _, mentioned := range mentionedFile.FindAllString(string(text), -1) {
			found++
			if _, err := fs.Stat(repository, mentioned); err != nil {
				t.Errorf("%s mentions %s, which does not exist", name, mentioned)
			}
		}
		return err
	}
	for _, layer := range []string{"cluster", "cmd", "eventlog", "keyengine", "region", "replication"} {
		ok(t, fs.WalkDir(repository, layer, visit))
	}
	if found < 10 {
		t.Errorf("found only %d paths", found)
	}
}

func isSource(name string) bool {
	switch path.Ext(name) {
	case ".go", ".js", ".mjs", ".py", ".html", ".yaml", ".service":
		return true
	}
	return false
}
