package layout

import (
	"strings"
	"syscall"
)

// IsDiskFull reports whether err was caused by a full disk or an exhausted quota. It compares text
// because Pebble and the admin protocol do not preserve the errno.
func IsDiskFull(err error) bool {
	return err != nil && (strings.Contains(err.Error(), syscall.ENOSPC.Error()) || strings.Contains(err.Error(), syscall.EDQUOT.Error()))
}
