package noderole

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// A Trace collects the nodes that roles meant during an operation. As in net/http/httptrace, it travels in the
// context. A caller that resolved the role a second time to report it could name another node than the one affected.
type Trace struct {
	mu    sync.Mutex
	nodes map[string][]string // by target
}

type traceKey struct{}

// WithTrace returns a context with a new Trace, which replaces any earlier one.
func WithTrace(ctx context.Context) (context.Context, *Trace) {
	t := new(Trace)
	return context.WithValue(ctx, traceKey{}, t), t
}

// Record notes that target meant the given nodes. It does nothing unless target is a role and ctx has a Trace.
func Record(ctx context.Context, target string, nodes ...string) {
	t, ok := ctx.Value(traceKey{}).(*Trace)
	if !ok || Of(target) == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.nodes == nil {
		t.nodes = map[string][]string{}
	}
	isRepeated := func(node string) bool { return slices.Contains(nodes, node) }
	earlier := slices.DeleteFunc(slices.Clone(t.nodes[target]), isRepeated)
	t.nodes[target] = append(earlier, nodes...)
}

// RecordAll calls [Record] for each target and its nodes.
func RecordAll(ctx context.Context, nodes map[string][]string) {
	for target, names := range nodes {
		Record(ctx, target, names...)
	}
}

// Nodes returns the distinct nodes that each target meant, with the most recent last. It is nil if there are none.
func (t *Trace) Nodes() map[string][]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.nodes)
}
