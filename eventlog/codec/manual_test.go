package codec

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestManualListsEveryEvent checks that docs/observe.md has exactly one table row per event type.
func TestManualListsEveryEvent(t *testing.T) {
	page, err := os.ReadFile("../../docs/observe.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tables, _ := strings.Cut(string(page), "\n## Event types\n")
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(tables, -1) {
		listed = append(listed, row[1])
	}
	for _, k := range slices.Concat(localKinds(), familyKinds()) {
		if i := slices.Index(listed, k.name()); i >= 0 {
			listed = slices.Delete(listed, i, i+1)
		} else {
			t.Errorf("docs/observe.md has no row for event %s", k.name())
		}
	}
	for _, name := range listed {
		t.Errorf("docs/observe.md has a duplicate or unknown event %s", name)
	}
}
