package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/typo"
)

// call is a call of the API with what is expected of the answer.
type call struct {
	place, operation   string
	account, freshness string
	input              map[string]any
	expected           []language.Expectation
	saved              []saving
	expectsError       bool
}

// saving keeps a part of an answer in a variable.
type saving struct{ name, path string }

// call reads: REGION OPERATION Field=value... [as ACCOUNT] [with LEVEL]
func (p *parser) call(words []string) (act, error) {
	if len(words) < 2 {
		return nil, errors.New("write: in REGION OPERATION Field=value ... [as ACCOUNT] [with LEVEL]")
	}
	c := &call{place: words[0], operation: words[1], input: map[string]any{}}
	if err := p.place(c.place); err != nil {
		return nil, err
	}
	for words = words[2:]; ; words = words[2:] {
		var err error
		if words, err = language.Fields(c.operation, c.input, words); err != nil {
			return nil, err
		}
		switch {
		case len(words) == 0:
			return c, p.variables(c.input)
		case len(words) > 1 && words[0] == "as" && arn.ValidAccount(words[1]):
			c.account = words[1]
		case len(words) > 1 && words[0] == "with":
			c.freshness = words[1]
		default:
			return nil, fmt.Errorf("%q is not one of Field=value, as ACCOUNT (12 digits), with LEVEL", words[0])
		}
	}
}

// ofAnswer reads a line that belongs to the call before it.
func (p *parser) ofAnswer(verb string, words []string) error {
	steps := p.s.steps
	if len(p.blocks) > 0 {
		steps = p.blocks[len(p.blocks)-1].steps
	}
	if len(steps) == 0 {
		return fmt.Errorf("%s belongs to a call, and no call precedes it", verb)
	}
	last := steps[len(steps)-1]
	var c *call
	switch a := last.act.(type) {
	case *call:
		c = a
	case *again:
		c = &a.call
	case *importing:
		c = &a.call
	default:
		return fmt.Errorf("%s belongs to a call, and %q is not one", verb, last.text)
	}
	if verb == "save" {
		name, path, err := language.Saving(words)
		if err != nil {
			return err
		}
		p.vars[name] = true
		c.saved = append(c.saved, saving{name, path})
		return nil
	}
	e, err := language.Expect(words)
	if err != nil {
		return err
	}
	if err := p.variables(e.Value); err != nil {
		return err
	}
	c.expectsError = c.expectsError || e.Code != ""
	c.expected = append(c.expected, e)
	return nil
}

func (*call) needs() []world.Feature { return nil }

func (c *call) do(ctx context.Context, r *runner) error {
	input, err := json.Marshal(language.Resolve(c.input, r.vars))
	if err != nil {
		return err
	}
	region, _, isNode := strings.Cut(c.place, "/")
	made := world.Call{
		Region: region, Account: c.account, Operation: c.operation, Input: input, Consistency: c.freshness, Invocation: r.invocation(),
	}
	if isNode {
		made.Node = c.place
	}
	r.last = made
	return c.answered(ctx, r, made)
}

// answered makes a call and judges the answer.
func (c *call) answered(ctx context.Context, r *runner, made world.Call) error {
	a, err := r.world.Call(ctx, made)
	if err != nil {
		return err
	}
	if r.loseNext {
		r.loseNext = false
		a = world.Answer{Code: world.Unavailable, Text: "the answer was lost"}
	}
	return c.judge(r, made, a)
}

// judge compares an answer with what is expected, and keeps what is to be saved.
func (c *call) judge(r *runner, made world.Call, a world.Answer) error {
	r.says = SayingOf(made.Region, made.Operation, a)
	if a.Code != "" && !c.expectsError {
		return &wrong{want: "success", got: fault(a)}
	}
	var out any
	if len(a.Output) > 0 {
		if err := json.Unmarshal(a.Output, &out); err != nil {
			return fmt.Errorf("the answer of %s is no JSON: %w", made.Operation, err)
		}
	}
	for _, e := range c.expected {
		if err := check(e, r, a, out); err != nil {
			return err
		}
	}
	for _, s := range c.saved {
		v, ok := language.At(out, s.path)
		if !ok {
			return &wrong{want: s.path + " in the answer" + typo.Hint(s.path, language.Paths(out, "")), got: language.Show(out, r.vars)}
		}
		r.keep(s, v, made, out)
	}
	return nil
}

// check compares an answer with one expectation.
func check(e language.Expectation, r *runner, a world.Answer, out any) error {
	if e.Code == "" {
		if m := e.Check(out, r.vars); m != nil {
			return &wrong{want: m.Want, got: m.Got}
		}
		return nil
	}
	switch {
	case e.Code == world.Unavailable && unavailable(a):
	case a.Code != e.Code, !strings.Contains(a.Text, e.Said):
		return &wrong{want: strings.TrimSpace("error " + e.Code + " " + e.Said), got: fault(a)}
	}
	return nil
}

// unavailable says whether a caller sees the Region as unavailable: no answer, or a server's error.
func unavailable(a world.Answer) bool {
	return a.Code == world.Unavailable || a.Code == kmsapi.KMSInternalException || a.Code == kmsapi.DependencyTimeoutException
}

// fault shows an answer for people.
func fault(a world.Answer) string {
	if a.Code == "" {
		return "success"
	}
	return strings.TrimSpace("error " + a.Code + " " + a.Text)
}

// again repeats the call before it, as a client does that got no answer.
type again struct{ call }

func (a *again) do(ctx context.Context, r *runner) error {
	if r.last.Operation == "" {
		return errors.New("there is no call to repeat")
	}
	return a.answered(ctx, r, r.last)
}

// lose drops the answer of the next call: the Region carries the call out, and the client gets no answer.
type lose struct{}

func (lose) needs() []world.Feature { return nil }

func (lose) do(_ context.Context, r *runner) error {
	r.loseNext = true
	return nil
}
