package node

import (
	"errors"

	"golang.org/x/sys/unix"
)

// DisableCoreDumps protects key material in memory. It disables core files and prevents other
// processes of the same user from tracing this process or reading its memory.
func DisableCoreDumps() error {
	return errors.Join(unix.Setrlimit(unix.RLIMIT_CORE, new(unix.Rlimit)), unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}
