//go:build !linux

package httpserver

import "golang.org/x/sys/unix"

// pollHangUp is the poll event for a peer that has closed its connection.
const pollHangUp = unix.POLLHUP
