//go:build !unix

package layout

// DiskFull always reports false on this platform, which has no statfs.
func (d Dir) DiskFull() bool { return false }
