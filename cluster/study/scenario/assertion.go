package scenario

import (
	"encoding/base64"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/internal/jsonpath"
)

// A misspelled path or value would satisfy every "!=" and "absent". The parser therefore rejects an assertion whose
// result no response could change, and the runner does so for what only the run shows.

// checkAssertion returns an error if no response of the operation has the path or the literal value in e.
func checkAssertion(operation string, e language.Expectation) error {
	if e.Code != "" || (e.Op == "absent" && responsepath.InAnyResponse(e.Path)) {
		return nil
	}
	if err := responsepath.Check(operation, e.Path); err != nil {
		return err
	}
	if len(language.Variables(e.Value)) > 0 {
		return nil
	}
	return checkComparison(operation, e, e.Value)
}

// checkComparison returns an error if e compares its field with a value that the field never has.
func checkComparison(operation string, e language.Expectation, value any) error {
	if e.Op != "=" && e.Op != "!=" {
		return nil
	}
	if err := responsepath.CheckValue(operation, e.Path, value); err != nil {
		return fmt.Errorf("%s is never %s; %w", e.Path, language.Show(e.Value, nil), err)
	}
	return nil
}

// recheckAssertion completes checkAssertion once the variables have values. out is the decoded response, or nil after
// an error.
func (r *runner) recheckAssertion(operation string, e language.Expectation, out any) error {
	// A word such as "password" is valid base64, so only the response shows that it was meant as text.
	word, _ := e.Value.(string)
	if word != "" {
		got, _ := jsonpath.At(out, responsepath.Canonical(operation, e.Path))
		if got == base64.StdEncoding.EncodeToString([]byte(word)) {
			return fmt.Errorf("%s holds bytes: write %s", e.Path, textLiteral(word))
		}
	}
	return checkComparison(operation, e, language.Resolve(e.Value, r.vars))
}
