package datadir

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/region/layout"
)

// CheckMovable returns an error if a mount would make [MoveAside] or [ArchiveAuditLog] fail for a node's directory.
// Call it before the first step that cannot be undone.
func CheckMovable(d layout.NodeDir) error {
	for _, path := range []string{string(d), d.Audit()} {
		if isMountPoint(path) {
			return mountPointError(path, "moved")
		}
	}
	// A symbolic link can be renamed, but the audit log behind it cannot leave its file system.
	audit, err := os.Lstat(d.Audit())
	if err == nil && onOtherDevice(audit, filepath.Dir(string(d))) {
		return errkind.Conflict.Errorf("%s is on another mount, so it cannot be moved; nothing was changed. "+
			"Stop the node, move its files into the data directory, and run the command again", d)
	}
	return nil
}

// CheckRemovable returns an error if path, or anything below it, is a mount point. Deleting it would empty the
// mounted disk, and then fail.
func CheckRemovable(path string) error {
	return filepath.WalkDir(path, func(path string, _ fs.DirEntry, _ error) error { // the deletion reports other errors
		if isMountPoint(path) {
			return mountPointError(path, "deleted")
		}
		return nil
	})
}

func mountPointError(path, verb string) error {
	return errkind.Conflict.Errorf("%s is a mount point, so it cannot be %s; nothing was changed. "+
		"Stop the processes that use it, unmount it, and run the command again", path, verb)
}

// isMountPoint reports whether something is mounted on path. It does not follow a symbolic link.
func isMountPoint(path string) bool {
	if mounted, known := isMountRoot(path); known {
		return mounted
	}
	info, err := os.Lstat(path)
	return err == nil && info.IsDir() && onOtherDevice(info, filepath.Dir(path))
}

// onOtherDevice reports whether a file is known to be on another file system than dir.
func onOtherDevice(file fs.FileInfo, dir string) bool {
	other, err := os.Stat(dir)
	return err == nil && file.Sys().(*syscall.Stat_t).Dev != other.Sys().(*syscall.Stat_t).Dev
}
