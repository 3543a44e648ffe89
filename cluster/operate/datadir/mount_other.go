//go:build !linux

package datadir

func isMountRoot(string) (mounted, known bool) { return false, false }
