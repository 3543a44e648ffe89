//go:build !linux

package node

import "syscall"

// DisableCoreDumps disables core files for this process, since they would contain key material.
func DisableCoreDumps() error { return syscall.Setrlimit(syscall.RLIMIT_CORE, new(syscall.Rlimit)) }
