package node

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// Operators are advised to replace an Unusable node, which would discard intact files.
func TestInaccessibleIsNotUnusable(t *testing.T) {
	for cause, want := range map[syscall.Errno]bool{
		syscall.ENOSPC: false, syscall.EDQUOT: false, syscall.EMFILE: false, syscall.EACCES: false, syscall.EIO: false,
		syscall.ENOENT: true,
	} {
		err := new(Config).startupError(fmt.Errorf("open state: %s", cause.Error()))
		if got := errors.As(err, new(Unusable)); got != want {
			t.Errorf("%v: Unusable is %t, want %t", err, got, want)
		}
		if _, reason, _ := new(Config).classifyFatal(cause); strings.Contains(reason, "corrupt") != want {
			t.Errorf("%v: a running node exits because %s", cause, reason)
		}
	}
}
