//go:build !linux

package backup

// creationTime returns 0. On macOS, copying tools preserve the creation time, so it identifies nothing.
func creationTime(string) int64 { return 0 }
