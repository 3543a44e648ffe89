package scenario

import (
	"embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/typo"
)

// libraryFS holds the built-in scenarios.
//
//go:embed library/*.txt
var libraryFS embed.FS

// Library parses and returns the built-in scenarios, sorted by file name.
func Library() ([]*Scenario, error) {
	entries, err := libraryFS.ReadDir("library")
	if err != nil {
		return nil, err
	}
	var all []*Scenario
	for _, e := range entries {
		s, err := fromLibrary(e.Name())
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// Lessons returns the names of the introductory scenarios in recommended order.
func Lessons() []string {
	return []string{
		"one-replicate-key", "an-entry-is-overwritten", "an-entry-outlives-its-leader", "committed-but-not-sent",
		"a-stale-node-cannot-win",
		"replica-stuck-in-creating", "terraform-gives-up-on-a-slow-replica", "what-would-be-lost",
		"a-region-comes-back-after-another-took-over",
		"a-minute-until-the-new-primary-shows", "a-grant-that-does-not-count-yet",
		"rotation-while-a-replica-is-away", "the-same-material-in-two-keys",
		"one-region-of-an-envelope-is-down", "delete-a-primary-with-replicas",
	}
}

// Find returns the built-in scenario with the given name. If there is none, the error suggests a
// similar name.
func Find(name string) (*Scenario, error) {
	all, err := Library()
	if err != nil {
		return nil, err
	}
	var names []string
	for _, s := range all {
		if s.Name == name {
			return s, nil
		}
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return nil, fmt.Errorf("unknown scenario %q: run `meridian scenario list` to see all %d%s",
		name, len(names), typo.Hint(name, names))
}

func fromLibrary(file string) (*Scenario, error) {
	b, err := libraryFS.ReadFile(path.Join("library", file))
	if err != nil {
		return nil, err
	}
	return Parse(strings.TrimSuffix(file, ".txt"), string(b))
}

func isBuiltIn(s *Scenario) bool {
	text, err := libraryFS.ReadFile(path.Join("library", s.Name+".txt"))
	return err == nil && string(text) == s.Text
}
