package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/shorthand"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// requestAction sends a KMS API request and checks the response against its expectations.
type requestAction struct {
	place, operation string
	caller           string // an account ID or the ARN of an IAM role; empty for the default account
	consistency      string
	material         string // the name of the key material of an import step
	asked            bool   // the step starts with "ask"

	input     map[string]any
	fields    []string            // the Field=value words as they were written
	shorthand map[string][]string // the words of each field that is written in shorthand

	expected     []language.Expectation
	expectedAt   []int // the line of each
	captures     []capture
	expectsError bool
	// expectedCodes lists the errors that this step or a retry of it expects.
	expectedCodes []string
}

// anyError is the code of an "expect error" line that names none. It is worded to follow "error" in a transcript.
const anyError = "of any kind"

// capture saves the response field at a JSON path in a scenario variable.
type capture struct{ name, path string }

// parseRequest parses "REGION OPERATION Field=value... [as ACCOUNT|ROLE_ARN] [with LEVEL]".
func (p *parser) parseRequest(words []string) (action, error) {
	if len(words) < 2 {
		return nil, errors.New("usage: in REGION OPERATION Field=value ... [as ACCOUNT|ROLE_ARN] [with LEVEL]")
	}
	c := &requestAction{place: words[0], operation: words[1], input: map[string]any{}, shorthand: map[string][]string{}}
	c.place = p.placeOf(c.place)
	if err := p.checkPlace(c.place); err != nil {
		return nil, err
	}
	// Each iteration moves the leading Field=value words into c.input, then reads one two-word option.
	for words = words[2:]; ; words = words[2:] {
		var err error
		words, err = c.parseFields(words)
		if err != nil {
			return nil, err
		}
		switch {
		case len(words) == 0:
			return c, p.checkFieldVariables(c)
		case len(words) > 1 && words[0] == "as":
			c.caller = words[1]
			if err := p.useCaller(c.caller); err != nil {
				return nil, err
			}
		case len(words) > 1 && words[0] == "with":
			c.consistency = words[1]
		default:
			return nil, c.unexpectedWord(words[0])
		}
	}
}

func (ra *requestAction) unexpectedWord(word string) error {
	if strings.HasPrefix(word, "#") {
		return fmt.Errorf("unexpected word %q: %w", word, shorthand.ErrComment)
	}
	err := fmt.Errorf("unexpected word %q: expected Field=value, as ACCOUNT, as ROLE_ARN or with LEVEL", word)
	if len(ra.fields) == 0 {
		return err
	}
	name, _, _ := strings.Cut(ra.fields[len(ra.fields)-1], "=")
	return fmt.Errorf("%w; if it is part of %s, put double quotes around text that has spaces", err, name)
}

// useCaller checks the word after "as", and notes if the scenario needs IAM roles.
func (p *parser) useCaller(word string) error {
	if arn.ValidAccount(word) {
		return nil
	}
	principal, err := arn.ParsePrincipal(word)
	if err != nil || !strings.HasPrefix(principal.Resource, "role/") {
		return fmt.Errorf("invalid caller %q: `as` takes an account (12 digits) for its root user, "+
			"or a role such as arn:aws:iam::000000000000:role/app", word)
	}
	p.s.usesIAMRoles = true
	return nil
}

// isRole reports whether a caller is an IAM role instead of an account.
func isRole(caller string) bool { return strings.HasPrefix(caller, "arn:") }

// parseResponseClause parses an "expect" or "save" line and attaches it to the preceding request.
func (p *parser) parseResponseClause(line int, verb string, words []string) error {
	if verb == "expect" && len(words) > 2 && words[1] == "is" && p.isAboutLeader(words) {
		return fmt.Errorf("`expect` tests a response: write `check %s`", strings.Join(words, " "))
	}
	steps := p.s.steps
	if len(p.blocks) > 0 {
		steps = p.blocks[len(p.blocks)-1].steps
	}
	if len(steps) == 0 {
		return fmt.Errorf("%s must follow a request such as `in REGION OPERATION`", verb)
	}
	last := steps[len(steps)-1]
	var c *requestAction
	switch a := last.action.(type) {
	case *requestAction:
		c = a
	case *retryAction:
		c = &a.requestAction
	case *importAction:
		c = &a.requestAction
	case *togetherAction:
		return a.parseClause(verb, words)
	default:
		return fmt.Errorf("%s must follow a request, but the previous step is %q", verb, last.text)
	}
	var original *requestAction // c itself, unless that is a retry
	if len(p.requests) > 0 {
		original = requestOf(p.requests[len(p.requests)-1].action)
	}
	_, isRetry := last.action.(*retryAction)
	isKnown := original != nil && (isRetry || original == c) // otherwise c is the placeholder of an invalid step
	if verb == "save" {
		name, path, err := language.ParseSave(words)
		if err != nil {
			return err
		}
		if p.nodeRegions[name] != "" {
			return fmt.Errorf("%s already holds a node: choose another name", name)
		}
		p.vars[name] = true
		c.captures = append(c.captures, capture{name, path})
		if isKnown {
			return responsepath.Check(original.operation, path)
		}
		return nil
	}
	e, err := parseExpectation(words)
	if err != nil {
		return err
	}
	if err := p.checkVariables(e.Value); err != nil {
		return err
	}
	if len(words) == 3 && strings.HasSuffix(words[1], "=") { // otherwise != would always pass
		if err := checkLiteral(words[0]+" "+words[1]+" ", words[2]); err != nil {
			return err
		}
	}
	c.expectsError = c.expectsError || e.Code != ""
	c.expected = append(c.expected, e)
	c.expectedAt = append(c.expectedAt, line)
	if !isKnown {
		return nil
	}
	original.expectedCodes = append(original.expectedCodes, e.Code)
	return checkAssertion(original.operation, e)
}

// parseExpectation parses the words after "expect". Unlike in a claim file, an error needs no code.
func parseExpectation(words []string) (language.Expectation, error) {
	switch {
	case len(words) == 1 && words[0] == "error":
		return language.Expectation{Code: anyError}, nil
	case len(words) == 3 && words[0] == "error" && words[1] == "saying":
		return language.Expectation{Code: anyError, Message: language.Unquote(words[2])}, nil
	}
	return language.Expect(words)
}

func (*requestAction) needs() []world.Feature { return nil }

func (ra *requestAction) run(ctx context.Context, r *runner) error {
	input, err := json.Marshal(ra.resolveInput(r.vars))
	if err != nil {
		return err
	}
	req := newCall(r.expand(ra.place), ra.caller, ra.operation, input)
	req.Consistency = ra.consistency
	req.Invocation = r.newInvocationID()
	r.last = req
	return ra.send(ctx, r, req)
}

// newCall returns a request to a Region or node. The caller is an account ID, the ARN of an IAM role, or "".
func newCall(place, caller, operation string, input []byte) world.Call {
	region, _, isNode := strings.Cut(place, "/")
	c := world.Call{Region: region, Account: caller, Operation: operation, Input: input}
	if isNode {
		c.Node = place
	}
	if role, err := arn.ParsePrincipal(caller); err == nil {
		c.Account, c.RoleARN = role.Account, caller
	}
	return c
}

// send sends the request and checks the response. After a "lose the next answer" step, it replaces
// the response with an Unavailable error.
func (ra *requestAction) send(ctx context.Context, r *runner, req world.Call) error {
	req.Session = r.sessions.tokenFor(req)
	a, err := r.backend.Call(ctx, req)
	if err != nil {
		return err
	}
	if req.Operation == "CreateKey" && a.Code == "" {
		r.addCreatedKey(a.Output)
	}
	var imported struct{ KeyId, KeyMaterialId string }
	if ra.material != "" && json.Unmarshal(a.Output, &imported) == nil {
		r.materials[cmp.Or(imported.KeyMaterialId, bareKeyID(imported.KeyId))] = ra.material
	}
	if r.loseNext {
		r.loseNext = false
		a = world.Response{Code: world.Unavailable, Text: "the response was dropped by `lose the next answer`"}
	}
	r.sessions.keep(a.Session)
	return ra.handleResponse(ctx, r, req, a)
}

// addCreatedKey lists the key of a CreateKey response in the report, unless an earlier attempt has returned it.
func (r *runner) addCreatedKey(output json.RawMessage) {
	var out any
	_ = json.Unmarshal(output, &out) // checkResponse reports invalid JSON
	if id := textAt(out, "KeyMetadata.KeyId"); !slices.Contains(r.report.Created, id) {
		r.report.Created = append(r.report.Created, id)
	}
}

// handleResponse checks the response. It then explains a failure, or gives the answer if the step wants one.
func (ra *requestAction) handleResponse(ctx context.Context, r *runner, req world.Call, response world.Response) error {
	if !ra.expectsError {
		r.hintAtRouting(req, response)
	}
	err := ra.checkResponse(r, req, response)
	if mismatch, ok := errors.AsType[*mismatchError](err); ok {
		if hint := ra.hint(r, response); hint != "" {
			mismatch.got += " (" + hint + ")"
		}
		ra.hintAtFailure(ctx, r, req, response)
	}
	expectsAnyError := slices.ContainsFunc(ra.expected, func(e language.Expectation) bool { return e.Code == anyError })
	if err == nil && (ra.asked || expectsAnyError) {
		return ra.answer(ctx, r, req, response)
	}
	return err
}

// checkResponse checks the response against all expectations, then saves the captured fields. It also
// leaves a summary of the response in r for the step's report, and the whole response if the options
// ask for it.
func (ra *requestAction) checkResponse(r *runner, req world.Call, response world.Response) error {
	r.summary = Summarize(req.Region, req.Operation, response)
	if r.options.Responses {
		r.summary = summarize(req.Region, response, ra.fieldsOfInterest(req.Operation))
		r.response = &Response{Code: response.Code, Message: response.Text, Output: response.Output}
	}
	needsOutput := !ra.asked || len(ra.expected) > 0 || len(ra.captures) > 0
	if response.Code != "" && !ra.expectsError && needsOutput {
		return &mismatchError{want: "success", got: formatOutcome(response)}
	}
	var out any
	if len(response.Output) > 0 {
		if err := json.Unmarshal(response.Output, &out); err != nil {
			return fmt.Errorf("decode the %s response as JSON: %w", req.Operation, err)
		}
	}
	for i, e := range ra.expected {
		if err := r.recheckAssertion(req.Operation, e, out); err != nil {
			return err
		}
		e.Path = responsepath.Canonical(req.Operation, e.Path)
		if mismatch := checkExpectation(e, r, response, out); mismatch != nil {
			mismatch.line = ra.expectedAt[i]
			return mismatch
		}
	}
	for _, s := range ra.captures {
		s.path = responsepath.Canonical(req.Operation, s.path)
		v, ok := jsonpath.At(out, s.path)
		if !ok {
			return &mismatchError{want: s.path + " in the response", got: language.Show(out, r.vars)}
		}
		r.save(s, v, req, out)
	}
	return nil
}

// checkExpectation returns nil if the response meets the expectation.
func checkExpectation(e language.Expectation, r *runner, resp world.Response, out any) *mismatchError {
	if e.Code == "" {
		if m := e.Check(out, r.vars); m != nil {
			return &mismatchError{want: m.Want, got: m.Got}
		}
		return nil
	}
	codeMatches := resp.Code == e.Code || (e.Code == anyError && resp.Code != "")
	switch {
	case e.Code == world.Unavailable && unavailable(resp):
	case !codeMatches, !responsepath.MatchWildcard(resp.Text, "…"+e.Message+"…"):
		return &mismatchError{want: strings.TrimSpace("error " + e.Code + " " + e.Message), got: formatOutcome(resp)}
	}
	return nil
}

// unavailable reports whether the request got no response or a server-side error.
func unavailable(r world.Response) bool {
	return r.Code == world.Unavailable || r.Code == kmsapi.KMSInternalException ||
		r.Code == kmsapi.DependencyTimeoutException
}

// formatOutcome formats a response as "success" or "error CODE MESSAGE".
func formatOutcome(r world.Response) string {
	if r.Code == "" {
		return "success"
	}
	return strings.TrimSpace("error " + r.Code + " " + r.Text)
}

// retryAction resends the previous request with the same invocation ID, like an SDK retry.
type retryAction struct{ requestAction }

func (a *retryAction) run(ctx context.Context, r *runner) error {
	if r.last.Operation == "" {
		return errors.New("`again` has no earlier request to retry")
	}
	return a.send(ctx, r, r.last)
}

// loseResponseAction drops the next response. The Region still executes the request.
type loseResponseAction struct{}

func (loseResponseAction) needs() []world.Feature { return nil }

func (loseResponseAction) run(_ context.Context, r *runner) error {
	r.loseNext = true
	return nil
}
