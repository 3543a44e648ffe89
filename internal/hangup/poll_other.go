//go:build !unix

package hangup

// poll returns nil, because WebAssembly has no sockets.
func poll([]Socket) []int { return nil }
