package deadpeer

import "golang.org/x/sys/unix"

func (t Timeouts) setOptions(fd int) error {
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(t.Ack.Seconds()))
}
