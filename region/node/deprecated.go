package node

import (
	"context"
	"log/slog"
	"net"

	"github.com/meridian-kms/meridian/region/layout"
)

// KeepMemory is the former name of [DisableCoreDumps].
//
// Deprecated: Use [DisableCoreDumps].
func KeepMemory() error {
	return DisableCoreDumps()
}

// CollectGarbage is the former name of [TuneGC].
//
// Deprecated: Use [TuneGC].
func CollectGarbage(ctx context.Context) {
	TuneGC(ctx)
}

// Leaving is the former name of [ArchivePace].
//
// Deprecated: Use [ArchivePace].
type Leaving = ArchivePace

// Hold is the former name of [RunPauseHelper].
//
// Deprecated: Use [RunPauseHelper].
func Hold(dir layout.Dir, name string, pid int, port net.Listener, log *slog.Logger) error {
	return RunPauseHelper(dir, name, pid, port, log)
}
