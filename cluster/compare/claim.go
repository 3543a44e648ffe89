package compare

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
)

// Rank is how well the source of a claim knows AWS.
type Rank string

// The ranks, the best first.
const (
	Measured   Rank = "measured"    // somebody asked AWS, and says so of each answer
	Recorded   Rank = "recorded"    // an answer of AWS that clients met
	Documented Rank = "documented"  // AWS's manual says so
	SecondHand Rank = "second-hand" // notes about recordings that nobody here has seen
)

// Source is where a claim comes from.
type Source struct {
	Rank Rank   `json:"rank"`
	Of   string `json:"of,omitempty"` // years, or a page of AWS's documentation
}

// String is a source as people read it.
func (s Source) String() string { return strings.TrimSpace(string(s.Rank) + " " + s.Of) }

// Claim is a sentence about AWS KMS that calls can try.
type Claim struct {
	ID      string `json:"id"`
	Title   string `json:"title"`
	Subject string `json:"subject"`
	Source  Source `json:"source"`
	Text    string `json:"-"` // as it is written
	steps   []step
	set     *Set
}

// Set is claims, and the keys that they share.
type Set struct {
	Claims []*Claim
	shared map[string]*shared // by the variables that it gives
	texts  map[string]any     // variables that stand for texts
}

// shared is a key for several claims.
type shared struct {
	name  string // of its variable, without $
	steps []step
	gives []string // variables
}

// step is one call, and what is said of its answer.
type step struct {
	line      int
	text      string
	away      bool // in the second Region
	operation string
	input     map[string]any
	material  string // of an import; empty: an ordinary call
	said      []said
	saved     [][2]string // variable and path
}

// variables are those that the call and what is said of its answer name.
func (st *step) variables() []string {
	names := language.Variables(st.input)
	for _, s := range st.said {
		names = append(names, language.Variables(s.Value)...)
		names = append(names, language.Variables(s.Said)...)
	}
	return names
}

// expectsError reports whether the claim says that the request fails.
func (st *step) expectsError() bool {
	return slices.ContainsFunc(st.said, func(s said) bool { return s.Code != "" })
}

// said is a line about an answer.
type said struct {
	language.Expectation        // of an error: its Code and, in Said, its whole text
	until                bool   // it may take a while
	any                  bool   // whatever the error's text is
	text                 string // as it is written
}

//go:embed claims
var builtin embed.FS

// Builtin returns the claims that come with the package.
func Builtin() (*Set, error) {
	files, err := fs.Sub(builtin, "claims")
	if err != nil {
		return nil, err
	}
	return Read(files)
}

// keysFile declares what claims share.
const keysFile = "keys.txt"

// Read reads the claims of a folder.
func Read(files fs.FS) (*Set, error) {
	names, err := fs.Glob(files, "*.txt")
	if err != nil {
		return nil, err
	}
	s := &Set{shared: map[string]*shared{}, texts: map[string]any{}}
	slices.SortFunc(names, func(a, b string) int { // the keys come first
		if (a == keysFile) != (b == keysFile) {
			if a == keysFile {
				return -1
			}
			return 1
		}
		return strings.Compare(a, b)
	})
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, err
		}
		if err := s.Parse(strings.TrimSuffix(path.Base(name), ".txt"), string(text)); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Choose returns the claims that names mean: all of a subject, all about an operation, or one by its id.
func (s *Set) Choose(names ...string) ([]*Claim, error) {
	if len(names) == 0 {
		return s.Claims, nil
	}
	var chosen []*Claim
	for _, name := range names {
		found := false
		for _, c := range s.Claims {
			if c.ID != name && c.Subject != name && !c.about(name) {
				continue
			}
			if found = true; !slices.Contains(chosen, c) {
				chosen = append(chosen, c)
			}
		}
		if !found {
			return nil, language.Unknown("subject, operation or claim", name, s.names())
		}
	}
	return chosen, nil
}

// about reports whether the claim says something of an operation's answer, rather than that it only prepares with it.
func (c *Claim) about(operation string) bool {
	return slices.ContainsFunc(c.steps, func(st step) bool { return st.operation == operation && len(st.said) > 0 })
}

// names are all subjects, operations and ids.
func (s *Set) names() (names []string) {
	for _, c := range s.Claims {
		names = append(names, c.Subject)
	}
	for _, c := range s.Claims {
		for _, st := range c.steps {
			names = append(names, st.operation)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	for _, c := range s.Claims {
		names = append(names, c.ID)
	}
	return names
}

// find returns the claim with an id; nil: there is none.
func (s *Set) find(id string) *Claim {
	i := slices.IndexFunc(s.Claims, func(c *Claim) bool { return c.ID == id })
	if i < 0 {
		return nil
	}
	return s.Claims[i]
}

// ErrSyntax is the kind of every error of Parse.
var ErrSyntax = fmt.Errorf("claims")
