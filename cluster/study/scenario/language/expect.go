package language

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/internal/jsonpath"
)

// Expectation is a parsed "expect" line. It applies to the response's error if Code is set, and to
// the output field at Path otherwise.
type Expectation struct {
	Code    string // expected error code
	Message string // expected substring of the error message; "…" matches any characters
	Path    string
	Op      string // "=", "!=", "exists" or "absent"
	Value   any
}

// Mismatch holds the expected and actual results of a failed Expectation, formatted for display.
type Mismatch struct{ Want, Got string }

// Unavailable is the pseudo error code that matches a missing response or a server-side error.
const Unavailable = "unavailable"

// Expect parses the words after "expect": "unavailable", "error CODE [saying TEXT]", "PATH =
// VALUE", "PATH != VALUE", "PATH exists" or "PATH absent".
func Expect(words []string) (e Expectation, err error) {
	switch {
	case len(words) == 1 && words[0] == Unavailable:
		return Expectation{Code: Unavailable}, nil
	case len(words) == 2 && words[0] == "error":
		e.Code = words[1]
	case len(words) == 4 && words[0] == "error" && words[2] == "saying":
		e.Code, e.Message = words[1], Unquote(words[3])
	case len(words) == 2 && (words[1] == "exists" || words[1] == "absent"):
		e.Path, e.Op = words[0], words[1]
	case len(words) == 3 && (words[1] == "=" || words[1] == "!="):
		e.Path = words[0]
		e.Op = words[1]
		e.Value = Literal(words[2])
	default:
		err = errors.New("usage: expect PATH = VALUE, PATH != VALUE, PATH exists, PATH absent, " +
			"error CODE [saying TEXT], or unavailable")
	}
	if e.Code != "" && !slices.Contains(ErrorCodes(), e.Code) {
		err = Unknown("error", e.Code, ErrorCodes())
	}
	return e, err
}

// String formats the expectation in scenario syntax.
func (e Expectation) String() string {
	switch {
	case e.Code == Unavailable:
		return e.Code
	case e.Message != "":
		return fmt.Sprintf("error %s saying %q", e.Code, e.Message)
	case e.Code != "":
		return "error " + e.Code
	case e.Op == "exists" || e.Op == "absent":
		return e.Path + " " + e.Op
	}
	b, _ := json.Marshal(e.Value) // cannot fail: Literal returns only JSON types
	return e.Path + " " + e.Op + " " + Unquote(string(b))
}

// Check compares a decoded response body with the expectation and returns nil if they match.
func (e Expectation) Check(out any, vars map[string]any) *Mismatch {
	v, ok := jsonpath.At(out, e.Path)
	want := Resolve(e.Value, vars)
	switch {
	case e.Op == "exists" || e.Op == "absent":
		if ok != (e.Op == "exists") {
			return &Mismatch{e.Path + " " + e.Op, Show(out, vars)}
		}
	case e.Op == "!=":
		if ok && Equal(v, want) {
			return &Mismatch{e.Path + " other than " + Show(want, vars), Show(v, vars)}
		}
	case !ok:
		return &Mismatch{e.Path + " = " + Show(want, vars), "no such field in " + Show(out, vars)}
	case !Equal(v, want):
		return &Mismatch{e.Path + " = " + Show(want, vars), e.Path + " = " + Show(v, vars)}
	}
	return nil
}
