package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// narration starts a lesson page with a sentence or a multiple-choice question. The steps after it
// run once the viewer advances to that page.
type narration struct {
	text        string
	choices     []string
	explanation string
	correct     int      // 1-based index of the correct answer; 0 if unset
	focus       []string // Regions to highlight, or a Region and a key variable
}

func (*narration) needs() []world.Feature { return nil }

func (*narration) run(context.Context, *runner) error { return nil }

// parseNarration parses line n if it is lesson text, and otherwise returns false. "say SENTENCE" and
// "guess QUESTION" each add a step. The other lines amend the latest such step: "or ANSWER" adds a
// wrong answer, "is ANSWER" the correct one, "because REASON" its explanation, and "look PLACE
// [PLACE|$key]" selects what the console highlights.
func (p *parser) parseNarration(n int, line, verb, rest string) (handled bool, err error) {
	if !slices.Contains([]string{"say", "guess", "or", "is", "because", "look"}, verb) {
		return false, nil
	}
	if rest == "" {
		return true, fmt.Errorf("%s must be followed by text on the same line", verb)
	}
	if verb == "say" || verb == "guess" {
		p.lastNarration = &narration{text: rest}
		p.s.Narrated = true
		p.inQuestion = verb == "guess"
		p.stepCount++
		p.add(step{n, line, p.lastNarration})
		return true, nil
	}
	if p.lastNarration == nil {
		return true, fmt.Errorf("%s must follow a `say` or `guess` line", verb)
	}
	if verb == "look" {
		return true, p.parseLook(strings.Fields(rest))
	}
	if verb == "because" {
		if !p.inQuestion {
			return true, errors.New("`because` explains an answer, so it must follow a `guess` line")
		}
		p.lastNarration.explanation = strings.TrimSpace(p.lastNarration.explanation + " " + rest)
		return true, nil
	}
	if !p.inQuestion {
		return true, fmt.Errorf("`%s` adds an answer, so it must follow a `guess` line", verb)
	}
	p.lastNarration.choices = append(p.lastNarration.choices, rest)
	if verb == "is" {
		if p.lastNarration.correct > 0 {
			return true, errors.New("a guess can have only one `is` answer: start the wrong answers with `or`")
		}
		p.lastNarration.correct = len(p.lastNarration.choices) // 1-based, so that 0 means none
	}
	return true, nil
}

func (p *parser) parseLook(words []string) error {
	if len(words) > 2 {
		return errors.New("usage: look PLACE to highlight a Region, " +
			"look PLACE PLACE to highlight the link between two Regions, or look PLACE $key to highlight a key")
	}
	for i, word := range words {
		if region, isNode := p.nodeRegions[word]; isNode {
			words[i] = region
		}
	}
	err := p.checkPlace(words[0])
	if len(words) == 2 && strings.HasPrefix(words[1], "$") {
		err = errors.Join(err, p.checkVariable(words[1]))
	} else if len(words) == 2 {
		err = errors.Join(err, p.checkPlace(words[1]))
	}
	p.lastNarration.focus = words
	return err
}

// checkQuestions returns an error for the first "guess" step that has no correct answer or fewer
// than two options.
func (p *parser) checkQuestions() error {
	for _, st := range flatten(p.s.steps) {
		t, ok := st.action.(*narration)
		isGuess := ok && strings.HasPrefix(st.text, "guess")
		if isGuess && (t.correct == 0 || len(t.choices) < 2) {
			return fmt.Errorf("line %d: a guess needs one correct answer (`is ANSWER`) and at least one wrong "+
				"answer (`or ANSWER`), each on its own line", st.line)
		}
	}
	return nil
}

// flatten returns steps in source order, including those nested in "repeat" and "meanwhile" blocks.
// It omits the solution steps of tasks.
func flatten(steps []step) (all []step) {
	for _, st := range steps {
		all = append(all, st)
		switch a := st.action.(type) {
		case *repeatAction:
			all = append(all, flatten(a.steps)...)
		case *meanwhileAction:
			all = append(all, flatten(a.steps)...)
		}
	}
	return all
}

// humanDuration formats d in the largest unit that divides it evenly, such as "3 hours".
func humanDuration(d time.Duration) string {
	for _, u := range []struct {
		name string
		long time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}, {"second", time.Second}} {
		if n := d / u.long; n > 0 && d%u.long == 0 {
			if n == 1 {
				return "1 " + u.name
			}
			return fmt.Sprintf("%d %ss", n, u.name)
		}
	}
	return d.String()
}
