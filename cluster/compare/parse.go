package compare

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// Size limits of a file of conformance test cases (claims).
const (
	maxBytes = 1 << 20
	maxSteps = 200 // per claim
)

// Suffixes that select the disabled or pending-deletion variant of a fixture key, as in $macOff.
const (
	disabledSuffix = "Off"
	deletingSuffix = "Dying"
)

// predefinedVariables returns the variables that test cases can use without declaring them.
func predefinedVariables() []string {
	return []string{"$region", "$away", "$account", "$partition", "$nobody", "$run", "$caller"}
}

// parser parses one file of conformance test cases (claims) line by line.
type parser struct {
	*Set
	subject string
	source  Source
	claim   *Claim
	key     *sharedKey      // shared key being parsed, or nil
	vars    map[string]bool // variables defined by the current claim or key
	text    strings.Builder
}

// Parse adds the claims of one file to the set. Files parsed later may use its shared keys and
// constants.
func (s *Set) Parse(subject, text string) error {
	p := &parser{Set: s, subject: subject, vars: map[string]bool{}}
	if len(text) > maxBytes {
		return fmt.Errorf("%w: %s: file is %d bytes, limit is %d", errSyntax, subject, len(text), maxBytes)
	}
	n := 0
	for line := range strings.Lines(text) {
		n++
		if err := p.line(n, strings.TrimSpace(line)); err != nil {
			return fmt.Errorf("%w: %s: line %d: %w", errSyntax, subject, n, err)
		}
	}
	if err := p.end(); err != nil {
		return fmt.Errorf("%w: %s: %w", errSyntax, subject, err)
	}
	return nil
}

// end adds the test case (claim) or shared fixture key being parsed to the set.
func (p *parser) end() error {
	defer func() { p.claim, p.key, p.vars = nil, nil, map[string]bool{} }()
	switch {
	case p.key != nil:
		p.key.defines = slices.Sorted(maps.Keys(p.vars))
		for _, name := range p.key.defines {
			for _, state := range []string{"", disabledSuffix, deletingSuffix} {
				if p.shared[name+state] != nil || p.texts[name+state] != nil {
					return fmt.Errorf("variable %s is already defined", name+state)
				}
				p.shared[name+state] = p.key
			}
		}
	case p.claim != nil:
		if len(p.claim.steps) == 0 {
			return fmt.Errorf("claim %s has no requests: add a KMS request below its `claim` line", p.claim.ID)
		}
		p.claim.Text = strings.TrimSpace(p.text.String())
		p.Claims = append(p.Claims, p.claim)
	}
	return nil
}

// line parses line n of a file of test cases (claims). It handles these declarations, and passes any other line
// to parseStep, as a request or assertion of the claim or shared key that is open:
//
//	claim ID TITLE   starts a test case
//	source ...       cites the evidence for AWS's behavior
//	text NAME WORDS  outside a claim, defines the string constant $NAME
//	key NAME ...     outside a claim, starts the setup of a fixture key that claims share
func (p *parser) line(n int, text string) error {
	if text == "" || text[0] == '#' {
		return nil
	}
	verb, rest, _ := strings.Cut(text, " ")
	rest = strings.TrimSpace(rest)
	switch {
	case verb == "claim":
		return p.startClaim(rest)
	case verb == "source":
		return p.parseSource(rest)
	case verb == "text" && p.claim == nil:
		name, value, ok := strings.Cut(rest, " ")
		if !ok || !language.IsVariable("$"+name) {
			return errors.New("invalid text line: expected text NAME WORDS")
		}
		p.texts["$"+name] = language.Literal(value)
		return nil
	case verb == "key" && p.claim == nil:
		if err := p.end(); err != nil { // completes the previous shared key
			return err
		}
		name, _, _ := strings.Cut(rest, " ")
		p.key = &sharedKey{name: name} // the line is also the key's first step, CreateKey
	case p.claim == nil && p.key == nil:
		return language.Unknown("word", verb, []string{"claim", "source", "text", "key"})
	}
	if p.claim != nil {
		fmt.Fprintln(&p.text, text) // collects the claim's source text
	}
	return p.parseStep(n, text, verb, rest)
}

// parseStep adds a request to the current claim or shared key, or an assertion to its last request. text
// is the whole line, which consists of verb and rest.
func (p *parser) parseStep(n int, text, verb, rest string) error {
	steps := p.steps()
	switch verb {
	case "expect", "until", "refused", "save":
		if len(*steps) == 0 {
			return fmt.Errorf("%s must follow a request: move this line below the KMS request that it applies to", verb)
		}
		last := &(*steps)[len(*steps)-1]
		return p.parseAssertion(last, verb, rest)
	}
	words, err := language.Split(text)
	if err != nil {
		return err
	}
	st, err := p.parseRequest(words)
	if err != nil {
		return err
	}
	if len(*steps) == maxSteps {
		return fmt.Errorf("a claim may have at most %d requests: split it into several test cases", maxSteps)
	}
	st.line, st.text = n, text
	*steps = append(*steps, st)
	return nil
}

// steps returns the request list of the block being parsed: a test case (claim), or the setup of a
// fixture key that test cases share.
func (p *parser) steps() *[]step {
	if p.key != nil {
		return &p.key.steps
	}
	return &p.claim.steps
}

// startClaim begins a test case by parsing the arguments of its "claim ID TITLE" line.
func (p *parser) startClaim(rest string) error {
	if err := p.end(); err != nil {
		return err
	}
	id, title, _ := strings.Cut(rest, " ")
	switch {
	case !regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`).MatchString(id) || title == "":
		return errors.New("invalid claim line: expected claim lower-case-id TITLE")
	case p.find(id) != nil:
		return fmt.Errorf("claim %s is already defined", id)
	case p.source.Rank == "":
		return errors.New("claim has no source: cite the evidence for this test case in a line before it, " +
			"such as `source measured 2026`")
	}
	p.claim = &Claim{ID: id, Title: strings.TrimSpace(title), Subject: p.subject, Source: p.source, set: p.Set}
	p.text.Reset()
	return nil
}

// parseSource parses a "source" line, which cites evidence for AWS's behavior. Directly after a
// "claim" line it applies to that test case only; elsewhere it applies to all later ones.
func (p *parser) parseSource(rest string) error {
	s, err := sourceOf(rest)
	switch {
	case err != nil:
		return err
	case p.claim != nil && len(p.claim.steps) == 0:
		p.claim.Source = s
	case p.claim != nil:
		if err := p.end(); err != nil {
			return err
		}
		p.source = s
	default:
		p.source = s
	}
	return nil
}

// sourceOf parses the evidence that a test case cites for AWS's behavior: "RANK WHERE [date=YYYY-MM-DD
// confidence=LEVEL]". RANK is the strength of the evidence, and WHERE is a year, a recording or a documentation
// page. The date and the confidence must appear together or not at all.
func sourceOf(text string) (Source, error) {
	rank, rest, _ := strings.Cut(text, " ")
	s := Source{Rank: Rank(rank)}
	var where []string
	for word := range strings.FieldsSeq(rest) {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "date":
			s.Date = value
		case "confidence":
			s.Confidence = value
		default:
			where = append(where, word)
		}
	}
	s.Reference = strings.Join(where, " ")

	ranks := []string{string(Measured), string(Recorded), string(Documented), string(SecondHand)}
	switch {
	case !slices.Contains(ranks, rank):
		return s, language.Unknown("rank", rank, ranks)
	case s.Reference == "" && s.Rank != SecondHand:
		return s, fmt.Errorf("source rank %s needs a year or a documentation page after it on the `source` line", rank)
	case s.Date == "" && s.Confidence == "":
		return s, nil
	case !slices.Contains([]string{"high", "medium", "low"}, s.Confidence):
		return s, errors.New("a source with a date needs confidence=high, confidence=medium or confidence=low")
	}
	if _, err := time.Parse(time.DateOnly, s.Date); err != nil {
		return s, errors.New("a source with a confidence needs a date such as date=2026-09-12")
	}
	return s, nil
}

// parseRequest parses a request line of a test case, which has one of these forms:
//
//	OPERATION Field=value...
//	key NAME Field=value...                   CreateKey, which saves the key's ID in $NAME
//	import $key material NAME Field=value...  ImportKeyMaterial; equal names mean equal key material
//
// Two prefixes may precede it, in this order. "once" disables the retries while a key is Creating or Updating,
// and "in $away" sends the request to the second Region.
func (p *parser) parseRequest(words []string) (st step, err error) {
	if len(words) > 1 && words[0] == "once" {
		st.once, words = true, words[1:]
	}
	if len(words) > 2 && words[0] == "in" && words[1] == "$away" {
		st.inSecondRegion, words = true, words[2:]
	}
	st.operation, st.input = words[0], map[string]any{}
	words = words[1:]
	switch {
	case st.operation == "key" && len(words) > 0:
		name := "$" + words[0]
		if !language.IsVariable(name) {
			return st, fmt.Errorf("invalid key name %q", words[0])
		}
		p.vars[name] = true
		st.operation = "CreateKey"
		st.saved = []savedVariable{{name, "KeyMetadata.KeyId"}}
		words = words[1:]
	case st.operation == "import" && len(words) > 2 && words[1] == "material":
		st.operation, st.material = "ImportKeyMaterial", words[2]
		st.input["KeyId"] = words[0]
		st.input["ExpirationModel"] = "KEY_MATERIAL_DOES_NOT_EXPIRE"
		words = words[3:]
	case st.operation == "key" || st.operation == "import":
		return st, errors.New("expected key NAME [Field=value...], or import $key material NAME [Field=value...]")
	}
	rest, err := language.Fields(st.operation, st.input, words)
	if err != nil {
		return st, err
	}
	if len(rest) > 0 {
		return st, fmt.Errorf("invalid argument %q: expected Field=value", rest[0])
	}
	if err := p.checkVariables(st.input); err != nil {
		return st, err
	}
	return st, checkIsolated(st) // test cases run in real accounts, and must not touch existing resources
}

// checkIsolated rejects a request that could touch keys, aliases or key stores that the run did not
// create, because claims run in real AWS accounts. Describing an AWS managed key is allowed.
func checkIsolated(st step) error {
	if st.managedAlias() != "" {
		return nil
	}
	if strings.Contains(st.operation, "CustomKeyStore") {
		return fmt.Errorf("%s is not allowed in claims because it affects custom key stores", st.operation)
	}
	for _, field := range []string{"KeyId", "TargetKeyId", "SourceKeyId", "DestinationKeyId", "AliasName"} {
		name, _ := st.input[field].(string)
		isAlias := strings.HasPrefix(name, "alias/") && name != "alias/"
		namesResource := arn.ValidKeyID(name) || strings.HasPrefix(name, "arn:") || isAlias
		hasVariable := strings.Contains(name, "$")
		reserved := field == "AliasName" && strings.HasPrefix(name, "alias/aws/") // no caller can change it
		if namesResource && !hasVariable && !reserved {
			return fmt.Errorf("%s=%s could name an existing resource; use a variable such as $nobody, "+
				"or $run in an alias", field, name)
		}
	}
	return nil
}

// parseAssertion parses an "expect", "until", "refused" or "save" line and attaches it to st. "expect"
// checks the response, "until" polls until that check passes, "refused CODE[: TEXT]" expects an API
// error, and "save" stores a field of the response in a variable.
func (p *parser) parseAssertion(st *step, verb, rest string) error {
	s := assertion{text: rest, until: verb == "until"}
	if verb == "refused" {
		code, text, hasMessage := strings.Cut(rest, ":")
		s.Code, s.Message, s.anyMessage = code, strings.TrimSpace(text), !hasMessage
		if !slices.Contains(language.ErrorCodes(), code) {
			return language.Unknown("error", code, language.ErrorCodes())
		}
		st.assertions = append(st.assertions, s)
		return p.checkVariables(text)
	}
	words, err := language.Split(rest)
	if err != nil {
		return err
	}
	if verb == "save" {
		name, path, err := language.ParseSave(words)
		if err != nil {
			return err
		}
		p.vars[name] = true
		st.saved = append(st.saved, savedVariable{name, path})
		return nil
	}
	s.Expectation, err = language.Expect(words)
	if err != nil {
		return err
	}
	if s.Code != "" {
		return errors.New("to expect an error, write refused CODE: TEXT on the line after the request")
	}
	st.assertions = append(st.assertions, s)
	return p.checkVariables(s.Value)
}

// checkVariables returns an error if v refers to an undefined variable.
func (p *parser) checkVariables(v any) error {
	for _, name := range language.Variables(v) {
		defined := p.vars[name] || p.shared[name] != nil || p.texts[name] != nil
		if defined || slices.Contains(predefinedVariables(), name) {
			continue
		}
		known := slices.Concat(
			predefinedVariables(),
			slices.Collect(maps.Keys(p.vars)),
			slices.Collect(maps.Keys(p.shared)),
			slices.Collect(maps.Keys(p.texts)),
		)
		slices.Sort(known)
		return language.Unknown("variable", name, known)
	}
	return nil
}
