package codec

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestManualListsEveryEvent checks that docs/events.md has exactly one table row per event type.
func TestManualListsEveryEvent(t *testing.T) {
	page, err := os.ReadFile("../../docs/events.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(string(page), -1) {
		listed = append(listed, row[1])
	}
	for _, k := range slices.Concat(localKinds(), familyKinds()) {
		if i := slices.Index(listed, k.name()); i >= 0 {
			listed = slices.Delete(listed, i, i+1)
		} else {
			t.Errorf("docs/events.md has no row for event %s", k.name())
		}
	}
	for _, name := range listed {
		t.Errorf("docs/events.md has a duplicate or unknown event %s", name)
	}
}
