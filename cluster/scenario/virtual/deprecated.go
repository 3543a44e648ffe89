package virtual

import (
	"github.com/meridian-kms/meridian/region/control"
)

// EveryKey is the former name of [World.AllKeyStates].
//
// Deprecated: Use [World.AllKeyStates].
func (w *World) EveryKey() ([]control.KeyState, []string) {
	return w.AllKeyStates()
}
