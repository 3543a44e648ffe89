package deadpeer

import "golang.org/x/sys/unix"

func (t Timeouts) setOptions(fd int) error {
	if t.MaxRetransmit > 0 {
		// An older kernel rejects the option.
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(t.MaxRetransmit.Milliseconds()))
	}
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(t.Ack.Milliseconds()))
}
