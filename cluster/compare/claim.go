package compare

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// Rank is the strength of the evidence for a claim about AWS.
type Rank string

// Ranks, from the strongest evidence to the weakest.
const (
	Measured   Rank = "measured"    // each response was measured against AWS
	Recorded   Rank = "recorded"    // an AWS response that a client encountered
	Documented Rank = "documented"  // stated in the AWS documentation
	SecondHand Rank = "second-hand" // third-party notes on unverified recordings
)

// Source identifies the evidence for the AWS behavior that a test case (claim) expects.
type Source struct {
	Rank       Rank   `json:"rank"`
	Reference  string `json:"of,omitempty"`         // years, a recording, or an AWS documentation page
	Date       string `json:"date,omitempty"`       // day of the observation, such as 2026-09-12
	Confidence string `json:"confidence,omitempty"` // high, medium or low
}

// String returns the rank and the reference, such as "measured 2026", and then the date and the
// confidence if the source has them.
func (s Source) String() string {
	text := strings.TrimSpace(string(s.Rank) + " " + s.Reference)
	if s.Date != "" {
		text += ", " + s.Date
	}
	if s.Confidence != "" {
		text += ", " + s.Confidence + " confidence"
	}
	return text
}

// Claim is a conformance test case: one stated behavior of AWS KMS and the requests that verify it.
type Claim struct {
	ID      string `json:"id"`
	Title   string `json:"title"`
	Subject string `json:"subject"`
	Source  Source `json:"source"`
	Text    string `json:"-"` // source text of the steps
	steps   []step
	set     *Set
}

// Set holds parsed conformance test cases (claims) and the fixture keys that they share.
type Set struct {
	Claims []*Claim
	shared map[string]*sharedKey // by variable name
	texts  map[string]any        // string constants declared with "text"
}

// sharedKey is a fixture key that is created on first use and reused by later test cases.
type sharedKey struct {
	name    string // variable name without the "$"
	steps   []step
	defines []string // variables that the steps define
}

// step is one KMS request and the assertions on its response.
type step struct {
	line           int
	text           string
	inSecondRegion bool // send to the second Region
	once           bool // do not retry while a key is being created or updated
	operation      string
	input          map[string]any
	material       string // name of the key material to import; empty for other requests
	assertions     []assertion
	saved          []savedVariable
}

// savedVariable is a "save" line, which assigns the value at a path of the response to a variable.
type savedVariable struct{ name, path string }

// variables returns the variables that the step's request and assertions refer to.
func (st *step) variables() []string {
	names := language.Variables(st.input)
	for _, s := range st.assertions {
		names = append(names, language.Variables(s.Value)...)
		names = append(names, language.Variables(s.Message)...)
	}
	return names
}

// expectsError reports whether the step's assertions expect its request to fail.
func (st *step) expectsError() bool {
	return slices.ContainsFunc(st.assertions, func(a assertion) bool { return a.Code != "" })
}

// managedAlias returns the alias of the AWS managed key that the step describes, or "". DescribeKey
// creates that key if the account does not have it yet.
func (st *step) managedAlias() string {
	name, _ := st.input["KeyId"].(string)
	if st.operation != "DescribeKey" || !strings.HasPrefix(name, arn.AWSAliasPrefix) {
		return ""
	}
	return name
}

// assertion is one "expect", "until" or "refused" line about a response.
type assertion struct {
	language.Expectation        // for an error, Code and Said hold the code and message
	until                bool   // poll until the assertion holds
	anyMessage           bool   // accept any error message
	text                 string // source text
}

//go:embed claims
var builtin embed.FS

// Builtin returns the conformance test cases (claims) embedded in the package.
func Builtin() (*Set, error) {
	files, err := fs.Sub(builtin, "claims")
	if err != nil {
		return nil, err
	}
	return Read(files)
}

// keysFile declares the keys and constants that all files of conformance test cases (claims) share.
const keysFile = "keys.txt"

// Read parses the conformance test cases (claims) in all *.txt files of a directory.
func Read(files fs.FS) (*Set, error) {
	names, err := fs.Glob(files, "*.txt")
	if err != nil {
		return nil, err
	}
	s := &Set{shared: map[string]*sharedKey{}, texts: map[string]any{}}
	slices.SortFunc(names, func(a, b string) int { // keysFile first, because other files use it
		switch {
		case a == b:
			return 0
		case a == keysFile:
			return -1
		case b == keysFile:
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

// Choose returns the test cases (claims) that match any of names, without duplicates. A name is a
// subject, a KMS operation or a claim ID. Without names, it returns all of them.
func (s *Set) Choose(names ...string) ([]*Claim, error) {
	if len(names) == 0 {
		return s.Claims, nil
	}
	var chosen []*Claim
	for _, name := range names {
		found := false
		for _, c := range s.Claims {
			if c.ID != name && c.Subject != name && !c.tests(name) {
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

// tests reports whether the claim (a conformance test case) checks a response of the given
// operation, as opposed to using that operation only for setup.
func (c *Claim) tests(operation string) bool {
	return slices.ContainsFunc(c.steps, func(st step) bool {
		return st.operation == operation && len(st.assertions) > 0
	})
}

// names returns all subjects, operations and test case IDs, for spelling suggestions.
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

// find returns the test case (claim) with the given ID, or nil.
func (s *Set) find(id string) *Claim {
	i := slices.IndexFunc(s.Claims, func(c *Claim) bool { return c.ID == id })
	if i < 0 {
		return nil
	}
	return s.Claims[i]
}

// errSyntax is wrapped by every error from [Set.Parse].
var errSyntax = fmt.Errorf("claims")
