package layout

import (
	"strings"
	"syscall"
)

// IsDiskFull reports whether err was caused by a full disk or an exhausted quota. It compares text
// because Pebble and the admin protocol do not preserve the errno.
func IsDiskFull(err error) bool {
	if err == nil {
		return false
	}
	text := err.Error()
	return strings.Contains(text, syscall.ENOSPC.Error()) || strings.Contains(text, syscall.EDQUOT.Error())
}
