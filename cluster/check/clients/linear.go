package clients

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const defaultSearch = 30 * time.Second

// chunkSteps is the length from which an object's history is split. Porcupine's memory is quadratic
// in the length of what it is given.
const chunkSteps = 128

// state is the state of an object at one point of a linearization.
type state struct {
	register
	lifecycle // unused unless the object is a key
}

func (o *object) initialState() state {
	s := state{register: register{value: o.initial}}
	if o.key != nil {
		s.possible = o.key.initial
	}
	return s
}

// unknownState returns a state that allows whatever any linearization of steps can allow.
func (o *object) unknownState(steps []*step) state {
	s := state{register: register{value: anyValue}, lifecycle: lifecycle{possible: anyState}}
	for _, earlier := range steps {
		if earlier.optional {
			s, _ = o.next(s, earlier)
		}
	}
	return s
}

// next is the model's transition function. It returns false if the response is impossible in state s.
func (o *object) next(s state, st *step) (state, bool) {
	var ok bool
	s.register, ok = s.register.next(o, st)
	if ok && o.key != nil {
		s.lifecycle = s.lifecycle.next(o.key, st)
		ok = s.possible != 0
	}
	return s, ok
}

// checker returns the name of the checker that reports the object's violations of linearizability.
func (o *object) checker() string {
	if o.shared {
		return replicated
	}
	return linearizable
}

func notLinearizable(o *object, conflict string) string {
	return fmt.Sprintf("these calls on %s are not linearizable: %s", o.name, conflict)
}

// span returns the interval in which Porcupine must place the step. An optional write only has to be
// announced, and a gap matters where it ends.
func (s *step) span() interval {
	switch {
	case s.optional:
		return interval{s.start, s.start}
	case s.gap:
		return interval{s.end, s.end}
	}
	return s.interval
}

// linearSteps returns the steps that must be linearizable, by start.
func (o *object) linearSteps() []*step {
	exempt := func(s *step) bool { return !s.strong() || s.span().end == never }
	steps := slices.DeleteFunc(slices.Clone(o.steps), exempt)
	slices.SortStableFunc(steps, func(a, b *step) int { return cmp.Compare(a.span().start, b.span().start) })
	return steps
}

// splitPoints returns the indexes, at least minLength apart, before which every earlier step has ended. They
// include 0 and len(steps).
func splitPoints(steps []*step, minLength int) []int {
	found := []int{0}
	end := always
	for i, s := range steps {
		if s.span().start > end && i-found[len(found)-1] >= minLength {
			found = append(found, i)
		}
		end = max(end, s.span().end)
	}
	return append(found, len(steps))
}

// model returns the object's sequential specification for the linearizability checker Porcupine. Each
// operation's input is a *step, which also holds the response, so outputs are unused.
//
// Porcupine does not return the state in which a linearization ends. A caller that needs it appends a last
// operation with a nil step, at which the model copies the state to *final.
func (o *object) model(initial state, final *state) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return &initial },
		Step: func(current, input, _ any) (bool, any) {
			st := input.(*step)
			if st == nil {
				*final = *current.(*state)
				return true, current
			}
			after, ok := o.next(*current.(*state), st)
			return ok, &after
		},
		Equal: func(a, b any) bool {
			x, y := a.(*state), b.(*state)
			return x.value == y.value && x.lifecycle == y.lifecycle && slices.Equal(x.pending, y.pending)
		},
	}
}

func porcupineOperations(steps []*step) []porcupine.Operation {
	ops := make([]porcupine.Operation, 0, len(steps)+1)
	for _, s := range steps {
		span := s.span()
		ops = append(ops, porcupine.Operation{Input: s, Call: span.start, Return: span.end})
	}
	return ops
}

// A search looks for linearizations of one object until a deadline.
type search struct {
	*object
	deadline time.Time
}

// run looks for a linearization of steps that starts in a given state, and returns its last state.
func (s search) run(from state, steps []*step) (state, porcupine.CheckResult) {
	timeout := time.Until(s.deadline)
	if timeout <= 0 {
		return from, porcupine.Unknown
	}
	final := new(state)
	ops := append(porcupineOperations(steps), porcupine.Operation{Input: (*step)(nil), Call: never, Return: never})
	result := porcupine.CheckOperationsTimeout(s.model(from, final), ops, timeout)
	if result != porcupine.Ok {
		return from, result
	}
	return *final, result
}

// A failure is a part of an object's history that has no linearization.
type failure struct {
	from       state // allows everything that the earlier steps can lead to
	start, end int
}

// all checks the steps chunk by chunk, each from the state in which a linearization of the earlier
// ones ended. If a chunk fails, another linearization may have been the right one, so it is tried
// again with more and more of its predecessors. The history fails only if they fail from every state.
func (s search) all(steps []*step) (failure, porcupine.CheckResult) {
	bounds := splitPoints(steps, chunkSteps)
	reached := []state{s.initialState()}
	for i := 1; i < len(bounds); i++ {
		for back := 1; len(reached) == i; back *= 2 {
			first := max(0, i-back)
			part := steps[bounds[first]:bounds[i]]
			after, result := s.run(reached[first], part)
			if result == porcupine.Ok {
				reached = append(reached, after)
				continue
			}
			from := reached[0]
			if first > 0 && result == porcupine.Illegal {
				from = s.unknownState(steps[:bounds[first]])
				_, result = s.run(from, part)
			}
			if result != porcupine.Ok {
				return failure{from, bounds[first], bounds[i]}, result
			}
		}
	}
	return failure{}, porcupine.Ok
}

// checkLinearizable searches for a linearization of an object's history.
func (a *analysis) checkLinearizable(o *object, options Options) {
	steps := o.linearSteps()
	x := search{o, time.Now().Add(cmp.Or(options.SearchTimeout, defaultSearch))}
	failed, result := x.all(steps)
	switch {
	case result == porcupine.Unknown:
		a.timedOut = append(a.timedOut, o)
	case result == porcupine.Illegal && a.violated(o.checker()): // without shrinking, no request is to blame
		a.failed = append(a.failed, o)
	case result == porcupine.Illegal:
		a.failed = append(a.failed, o)
		x.deadline = time.Now().Add(shrinkTimeout)
		a.reportFailure(o, x.shrink(steps, failed))
	}
}
