package virtual

import (
	"cmp"
	"context"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// KeyStates returns the state of every multi-Region key in each Region that has a running node.
func (be *Backend) KeyStates(context.Context) (all []adminapi.KeyState, _ error) {
	for _, s := range be.regions {
		if running := slices.DeleteFunc(slices.Clone(s.nodes), (*node).inactive); len(running) > 0 {
			all = append(all, newest(running).keyStates()...)
		}
	}
	return slices.DeleteFunc(all, func(s adminapi.KeyState) bool { return !s.Shared.MultiRegion }), nil
}

// newest returns the node that has applied the most log records.
func newest(nodes []*node) *node {
	return slices.MaxFunc(nodes, func(a, b *node) int { return cmp.Compare(a.store.Seq(), b.store.Seq()) })
}

// keyStates returns the node's state of every key.
func (n *node) keyStates() (all []adminapi.KeyState) {
	n.repl.View(func(v *keyengine.View) {
		for ref := range v.Families() {
			if inspection, ok := v.Inspect(ref); ok {
				state := adminapi.KeyState{Region: n.region.name, KeyID: ref.KeyID}
				state.Fill(&inspection)
				all = append(all, state)
			}
		}
	})
	return all
}

// Members returns a key's state in every Region, including those that lack the key. It also reads stopped nodes,
// because a fault can stop a Region before it has sent what a real one would have.
func (be *Backend) Members(_ context.Context, keyID string) (all []adminapi.KeyState) {
	for _, s := range be.regions {
		state := adminapi.KeyState{Region: s.name, KeyID: keyID}
		newest(s.nodes).repl.View(func(v *keyengine.View) {
			for _, ref := range v.WithID(keyID) {
				if inspection, ok := v.Inspect(ref); ok {
					state.Fill(&inspection)
				}
			}
		})
		all = append(all, state)
	}
	return all
}
