package node

import (
	"errors"
	"net"
)

// ackTimeout is how long sent data may stay without a TCP acknowledgment. A link that can be dialed has a
// round-trip time below busDialTimeout.
const ackTimeout = 3 * busDialTimeout

// detectDeadPeer makes the kernel close conn if the peer's machine has vanished. The next dial then resolves the
// peer's name again.
//
// NATS's pings cannot tell such a machine from a link with minutes of injected latency. TCP can, because latency
// is injected above it, and a kernel acknowledges data even for a process that is busy or paused.
func detectDeadPeer(conn *net.TCPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) { optionErr = setAckTimeout(int(fd), ackTimeout) })
	// Keepalive probes cover a connection that only waits for a response.
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: ackTimeout, Interval: busDialTimeout, Count: 2}
	return errors.Join(err, optionErr, conn.SetKeepAliveConfig(keepAlive))
}
