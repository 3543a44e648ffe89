package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRecipesCiteExistingTests guards the recipes of CONTRIBUTING.md. go test -run passes if no test has the name, so
// a reader would take the step for done.
func TestRecipesCiteExistingTests(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	citation := regexp.MustCompile("`(\\./[\\w/]+)`:((?:,?\\s+`Test\\w+`)+)") // `./PACKAGE`: `TestA`, `TestB`
	citations := citation.FindAllStringSubmatch(read("../../CONTRIBUTING.md"), -1)
	if len(citations) == 0 {
		t.Fatal("CONTRIBUTING.md cites no test")
	}

	testName := regexp.MustCompile(`Test\w+`)
	for _, c := range citations {
		files, err := filepath.Glob(filepath.Join("../..", c[1], "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range testName.FindAllString(c[2], -1) {
			declares := func(file string) bool { return strings.Contains(read(file), "func "+name+"(") }
			if !slices.ContainsFunc(files, declares) {
				t.Errorf("CONTRIBUTING.md cites %s, which is not in %s", name, c[1])
			}
		}
	}
}
