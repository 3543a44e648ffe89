package virtual

import (
	"cmp"
	"context"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/control"
)

// KeyStates returns the state of every multi-Region key in each Region that has a leader.
func (w *World) KeyStates(context.Context) ([]control.KeyState, error) {
	all, _ := w.AllKeyStates()
	return slices.DeleteFunc(all, func(s control.KeyState) bool { return !s.Shared.MultiRegion }), nil
}

// Members returns a key's state in every Region, including those that lack the key. It also reads stopped nodes,
// because a fault can stop a Region before it has sent what a real one would have.
func (w *World) Members(_ context.Context, keyID string) (all []control.KeyState) {
	for _, s := range w.regions {
		state := control.KeyState{Region: s.name, KeyID: keyID}
		newest := slices.MaxFunc(s.nodes, func(a, b *node) int { return cmp.Compare(a.store.Seq(), b.store.Seq()) })
		newest.repl.View(func(v *keyengine.View) {
			for ref := range v.Families() {
				if ref.KeyID != keyID {
					continue
				}
				if inspection, ok := v.Inspect(ref); ok {
					state.Fill(&inspection)
				}
			}
		})
		all = append(all, state)
	}
	return all
}
