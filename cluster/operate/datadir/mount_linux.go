package datadir

import "golang.org/x/sys/unix"

// isMountRoot asks the kernel whether path is a mount point, which Linux tells since 5.8. Unlike a comparison of
// devices, this also finds a bind mount within one file system.
func isMountRoot(path string) (mounted, known bool) {
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, 0, &stat); err != nil {
		return false, false
	}
	return stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0, stat.Attributes_mask&unix.STATX_ATTR_MOUNT_ROOT != 0
}
