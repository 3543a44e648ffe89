package bench

import (
	"context"
	"io"
)

// Floor is the former name of [Baseline].
//
// Deprecated: Use [Baseline].
type Floor = Baseline

// NewFloor is the former name of [NewBaseline].
//
// Deprecated: Use [NewBaseline].
func NewFloor(dir string) (*Baseline, error) {
	return NewBaseline(dir)
}

// ServeFloor is the former name of [ServeBaseline].
//
// Deprecated: Use [ServeBaseline].
func ServeFloor(stdin io.Reader, stdout io.Writer) error {
	return ServeBaseline(stdin, stdout)
}

// StartFloor is the former name of [StartBaseline].
//
// Deprecated: Use [StartBaseline].
func StartFloor(ctx context.Context, program string, args ...string) (Server, func() error, error) {
	return StartBaseline(ctx, program, args...)
}

// Troubles is the former name of [BackgroundLoads].
//
// Deprecated: Use [BackgroundLoads].
func Troubles() map[string]Beside {
	return BackgroundLoads()
}
