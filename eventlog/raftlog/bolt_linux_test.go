package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/internal/fileerr"
)

func TestInvalidArgumentIsDamageOnlyIfFileCanBeMapped(t *testing.T) {
	const unmappable = "/proc/self/status"
	if err := explainOpenError(unmappable, syscall.EINVAL); !errors.Is(err, fileerr.ErrNoMmap) || !mayBeIntact(err) {
		t.Errorf("for a file that cannot be mapped, got %v, want an obstacle", err)
	}

	ordinary := filepath.Join(t.TempDir(), "raft.db")
	if err := os.WriteFile(ordinary, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := explainOpenError(ordinary, syscall.EINVAL); mayBeIntact(err) {
		t.Errorf("for a file that can be mapped, got %v, want damage", err)
	}
}
