package scenario

import (
	"context"
	"errors"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// taskAction asks the viewer to make a condition true. Its nested steps are the reference solution.
// Non-interactive runs execute them, which verifies that the task can be solved.
type taskAction struct {
	text  string
	until condition
	steps []step
}

// taskPollInterval is the delay between checks of whether the viewer has completed a task.
const taskPollInterval = 500 * time.Millisecond

// parseTask parses `you "TEXT" until CONDITION`.
func (p *parser) parseTask(words []string) (action, error) {
	if len(words) < 3 || words[1] != "until" {
		return nil, errors.New(`usage: you "Heal the link" until CONDITION`)
	}
	c, err := p.parseCondition(words[2:])
	return &taskAction{text: language.Unquote(words[0]), until: c}, err
}

func (t *taskAction) needs() []world.Feature { return needsOf(t.steps) }

func (t *taskAction) run(ctx context.Context, r *runner) error {
	ok, got, err := t.until.holds(ctx, r)
	if _, test := r.audience.(noAudience); test && ok {
		return &mismatchError{want: "the task's condition to be false before its steps run", got: got}
	}
	for ; !ok && err == nil && !r.audience.ShouldDoTask(); ok, _, err = t.until.holds(ctx, r) {
		if err := r.sleep(ctx, taskPollInterval); err != nil {
			return err
		}
	}
	if ok || err != nil {
		return err
	}
	if err := r.runSteps(ctx, t.steps); err != nil {
		return err
	}
	return (&pollAction{verb: "wait", condition: t.until, limit: 2 * defaultWaitTimeout}).run(ctx, r)
}
