//go:build unix

package layout

import (
	"os"
	"syscall"
)

// minFreeBytes is the free space below which a disk counts as full. It is above zero because a
// failed write often leaves a few blocks free.
const minFreeBytes = 256 << 10

// DiskFull reports whether the file system that holds d has run out of space or inodes.
func (d Dir) DiskFull() bool {
	var fs syscall.Statfs_t
	if syscall.Statfs(string(d), &fs) != nil || fs.Blocks == 0 { // zero: the file system reports no size
		return false
	}
	free := fs.Bavail
	if os.Geteuid() == 0 { // root may use the reserved blocks
		free = fs.Bfree
	}
	return free*uint64(fs.Bsize) < minFreeBytes || (fs.Files > 0 && fs.Ffree == 0)
}
