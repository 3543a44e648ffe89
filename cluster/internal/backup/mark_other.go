//go:build !linux

package backup

// birthTime returns 0. On macOS, copying tools preserve the creation time, so it identifies nothing.
func birthTime(string) int64 { return 0 }
