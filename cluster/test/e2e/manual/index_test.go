package manual

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// firstScreen is the number of lines within which a guide must show the output of a command.
const firstScreen = 40

// background names the pages that the index lists among the guides, but that explain instead of showing a run.
var background = []string{"reliability"}

// TestIndex checks that the index lists every page, and that each guide starts with an example.
func TestIndex(t *testing.T) {
	text, err := os.ReadFile(root + "/docs/README.md")
	ok(t, err)
	guides, reference, found := strings.Cut(string(text), "\n## Reference\n")
	if !found {
		t.Fatal("the index has no section Reference")
	}
	for _, p := range readPages(t) {
		link := "(" + p.name() + ".md)"
		isGuide := p.name() == "README" || strings.Contains(guides, link)
		switch {
		case p.path == root+"/docs/README.md":
		case isGuide && slices.Contains(background, p.name()):
		case isGuide && !startsWithOutput(p):
			t.Errorf("%s is a guide, but no example shows output in its first %d lines", p.path, firstScreen)
		case !isGuide && !strings.Contains(reference, link):
			t.Errorf("docs/README.md does not list %s", p.path)
		}
	}
}

func startsWithOutput(p *page) bool {
	return len(p.examples) > 0 && slices.ContainsFunc(p.examples[0].steps, func(s step) bool {
		return len(s.output) > 0 && s.line < firstScreen
	})
}

// TestShownOutputIsTested checks that no console block is outside an example, where its output could go stale.
func TestShownOutputIsTested(t *testing.T) {
	for _, p := range readPages(t) {
		for _, line := range p.untested {
			if p.lines[line-2] == "<!-- drill -->" { // TestDrill, in package e2e, runs that block
				continue
			}
			t.Errorf("%s:%d: put the console block in an example, or make it an sh block without output", p.path, line)
		}
	}
}
