// Package format checks the format version of files, log records and cross-Region messages.
//
//	if err := format.Check("the snapshot", found, Format); err != nil {
//		return err
//	}
//
// Data from a newer release produces an error that wraps [ErrNewer] and names both versions.
package format

import (
	"errors"
	"fmt"
)

// ErrNewer is wrapped by every error about data that a newer release wrote. The data is not
// corrupt, but this binary is too old to interpret it.
var ErrNewer = errors.New("written by a newer version of meridian")

// Check returns an error unless format version found is between 1 and known. label describes the
// data in the error.
func Check[V int | uint8 | uint16 | uint32 | uint64](label string, found, known V) error {
	switch {
	case found > known:
		return fmt.Errorf("%s has format %d, this program reads up to %d: %w", label, found, known, ErrNewer)
	case found < 1:
		return fmt.Errorf("%s is damaged: it has no format version", label)
	}
	return nil
}
