package clients

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/meridian-kms/meridian/cluster/internal/escape"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

const defaultSearch = 30 * time.Second

// Linearizable checks that the history of each key, alias and grant is linearizable. The
// counterexample comes from the first failing object in sort order.
func Linearizable(h *history.History, o Options) Verdict {
	parts, counted := objects(h)
	v := Verdict{Judge: "linearizable", Checked: counted}
	var bad, open []object
	for _, id := range sorted(parts) {
		switch search(parts[id], o) {
		case porcupine.Illegal:
			bad = append(bad, id)
		case porcupine.Unknown:
			open = append(open, id)
		}
	}
	v.Notes = []string{fmt.Sprintf("%d keys, aliases and grants", len(parts))}
	if len(parts) == 1 {
		v.Notes = []string{"1 key, alias or grant"}
	}
	if len(open) > 0 {
		v.Undecided = fmt.Sprintf("the linearizability check timed out for %s", open[0])
		if len(open) > 1 {
			v.Undecided += fmt.Sprintf(" (%d objects timed out in total)", len(open))
		}
	}
	if len(bad) > 0 {
		v.Violation = fmt.Sprintf("these calls on %s are not linearizable", bad[0])
		if len(bad) > 1 {
			v.Violation += fmt.Sprintf(" (%d objects failed in total)", len(bad))
		}
		v.Example = entriesOf(shrink(parts[bad[0]], o))
	}
	return v
}

func (o object) String() string { return fmt.Sprintf("%s %s in %s", o.Kind, o.ID, o.Region) }

func sorted(parts map[object][]step) []object {
	return slices.SortedFunc(maps.Keys(parts), func(a, b object) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
}

// model returns the sequential specification of one key, alias or grant for the Porcupine
// linearizability checker.
func model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: func(s, in, _ any) (bool, any) {
			after, ok := next(s.(state), in.(step))
			return ok, after
		},
		Equal: func(a, b any) bool { return a == b },
		DescribeOperation: func(in, _ any) string {
			e := in.(step).entry
			return escape.Sprintf("%s %s %s", e.Operation, e.Outcome, e.Code)
		},
		// Porcupine's page assigns states to innerHTML, but operations and annotations to textContent.
		DescribeState: func(s any) string { return escape.HTML(fmt.Sprintf("%+v", s)) },
	}
}

// operations converts an object's history to Porcupine operations. A request with an unknown
// outcome gets an infinite end time, so it may take effect at any point after its start, or in
// effect never.
func operations(steps []step) []porcupine.Operation {
	clients, ops := map[string]int{}, make([]porcupine.Operation, 0, len(steps))
	for _, s := range steps {
		if _, ok := clients[s.entry.Client]; !ok {
			clients[s.entry.Client] = len(clients)
		}
		end := s.entry.End
		if s.entry.Outcome == history.Unknown {
			end = math.MaxInt64
		}
		ops = append(ops, porcupine.Operation{
			ClientId: clients[s.entry.Client], Input: s, Call: s.entry.Start, Output: s, Return: end,
		})
	}
	return ops
}

// search runs the linearizability checker on one object's history, with a timeout.
func search(steps []step, o Options) porcupine.CheckResult {
	return porcupine.CheckOperationsTimeout(model(), operations(steps), cmp.Or(o.Search, defaultSearch))
}

// Visualize writes Porcupine's HTML visualization of one key, alias or grant and returns that
// object's name. It picks the first object that is not linearizable, or else the one with the most
// requests.
func Visualize(w io.Writer, h *history.History, o Options) (string, error) {
	parts, _ := objects(h)
	var shown object
	for _, id := range sorted(parts) {
		if search(parts[id], o) == porcupine.Illegal {
			shown = id
			break
		}
		if len(parts[id]) > len(parts[shown]) {
			shown = id
		}
	}
	if len(parts) == 0 {
		return "", fmt.Errorf("nothing to visualize: the history has no writes and no reads at the default or strong consistency level")
	}
	m := model()
	_, info := porcupine.CheckOperationsVerbose(m, operations(parts[shown]), cmp.Or(o.Search, defaultSearch))
	var marks []porcupine.Annotation
	for _, mark := range h.Marks {
		marks = append(marks, porcupine.Annotation{Tag: "faults", Start: mark.At, Description: escape.Line(mark.Text)})
	}
	info.AddAnnotations(marks)
	return shown.String(), porcupine.Visualize(m, info, w)
}

func entriesOf(steps []step) []history.Entry {
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.entry.Start, b.entry.Start) })
	var list []history.Entry
	for _, s := range steps {
		list = append(list, *s.entry)
	}
	return list
}
