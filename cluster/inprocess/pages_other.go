//go:build !linux

package inprocess

import "runtime/debug"

// releaseStartupMemory returns the heap garbage from startup to the operating system.
func releaseStartupMemory() { debug.FreeOSMemory() }
