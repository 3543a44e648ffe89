package backup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/meridian-kms/meridian/region/layout"
)

// mark identifies one data directory among its copies. It describes the empty subdirectory
// "owner.mark" by what the file system assigns and no copying tool can set.
//
// The inode number alone is not enough, because file systems reuse it. The device number is left out,
// because it can change when a volume is mounted again. A file would not do, because a copy can
// hard-link it, and neither would the data directory itself, whose contents can be exchanged.
type mark struct {
	Inode   uint64 `json:"inode"`
	Created int64  `json:"born,omitempty"` // in Unix nanoseconds; 0 if the file system has none
	// Changed is the time of the inode's last change. It replaces a missing creation time, at the
	// price that a recursive chown looks like a copy.
	Changed int64 `json:"changed"`
}

func markDir(dir layout.Dir) string { return filepath.Join(string(dir), "owner.mark") }

func readMark(dir layout.Dir) (mark, error) {
	path := markDir(dir)
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err != nil {
		return mark{}, &os.PathError{Op: "lstat", Path: path, Err: err}
	}
	return mark{Inode: stat.Ino, Created: creationTime(path), Changed: stat.Ctim.Nano()}, nil
}

// Mark returns a text that tells a data directory from its copies. It is empty before the first [Claim].
func Mark(dir layout.Dir) string {
	m, err := readMark(dir)
	if err != nil {
		return ""
	}
	return fmt.Sprint(m.Inode, cmp.Or(m.Created, m.Changed))
}

// isAt reports whether dir has the mark.
func (m mark) isAt(dir layout.Dir) bool {
	found, err := readMark(dir)
	return err == nil && m.matches(found)
}

func (m mark) matches(other mark) bool {
	if m.Created != 0 && other.Created != 0 {
		return m.Inode == other.Inode && m.Created == other.Created
	}
	return m.Inode == other.Inode && m.Changed == other.Changed
}
