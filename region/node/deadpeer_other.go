//go:build !linux && !darwin

package node

import (
	"errors"
	"time"
)

func setAckTimeout(int, time.Duration) error { return errors.ErrUnsupported }
