//go:build !unix

package faultlog

import (
	"errors"
	"os"
)

// lock always fails on this platform, which has no flock.
func lock(*os.File) error { return errors.ErrUnsupported }
