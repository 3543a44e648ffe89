//go:build !unix

package httpserver

// hungUp returns false, because WebAssembly has no sockets to poll.
func hungUp(uintptr) bool { return false }
