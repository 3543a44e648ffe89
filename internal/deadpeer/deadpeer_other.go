//go:build !linux && !darwin

package deadpeer

import "errors"

func (Timeouts) setOptions(int) error { return errors.ErrUnsupported }
