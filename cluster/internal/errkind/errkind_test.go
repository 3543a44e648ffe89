package errkind

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestErrorfKeepsMessageAndCause(t *testing.T) {
	err := fmt.Errorf("heal: %w", NotFound.Errorf("node %d: %w", 7, fs.ErrNotExist))
	if want := "heal: node 7: file does not exist"; err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
	for target, want := range map[error]bool{NotFound: true, fs.ErrNotExist: true, Conflict: false} {
		if got := errors.Is(err, target); got != want {
			t.Errorf("errors.Is(err, %v) = %t", target, got)
		}
	}
}
