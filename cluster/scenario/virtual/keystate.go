package virtual

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/region/control"
)

// KeyStates returns the state of every multi-Region key in each Region that has a leader.
func (w *World) KeyStates(context.Context) ([]control.KeyState, error) {
	all, _ := w.AllKeyStates()
	return slices.DeleteFunc(all, func(s control.KeyState) bool { return !s.Shared.MultiRegion }), nil
}
