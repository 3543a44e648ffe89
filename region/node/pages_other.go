//go:build !linux

package node

// dropCodePages does nothing, because only Linux lists a process's clean mappings.
func dropCodePages() {}
