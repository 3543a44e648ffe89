//go:build !unix

package layout

import (
	"errors"
	"fmt"
)

// Lock always fails on this platform, which has no flock.
func (d Dir) Lock() (unlock func(), err error) {
	return nil, fmt.Errorf("lock %s: %w", d, errors.ErrUnsupported)
}
