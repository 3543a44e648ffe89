package forward

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// tcpPair returns both ends of a loopback connection.
func tcpPair(t *testing.T) (client, server *net.TCPConn) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err = net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err = listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

// withSocket calls f with the descriptor of conn.
func withSocket(t *testing.T, conn *net.TCPConn, f func(fd int) error) {
	raw, err := conn.SyscallConn()
	if err == nil {
		var inner error
		err = raw.Control(func(fd uintptr) { inner = f(int(fd)) })
		err = errors.Join(err, inner)
	}
	if err != nil {
		t.Error(err)
	}
}

// dropPackets makes the kernel discard all that arrives for conn, as a firewall would. It needs no privileges.
func dropPackets(t *testing.T, conn *net.TCPConn) {
	const aboveDefaultTTL = 255
	withSocket(t, conn, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, aboveDefaultTTL)
	})
}

func TestDroppedSessionEndsItsRequests(t *testing.T) {
	sizetest.Slow(t)
	for _, when := range []string{"before the request", "before the response"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			client, server := tcpPair(t)
			if when == "before the request" {
				dropPackets(t, server)
			} else {
				go func() {
					_, _ = io.ReadFull(server, make([]byte, 1))
					_, _ = server.Write([]byte{0}) // acknowledges the request, but is less than a frame
					dropPackets(t, server)
				}()
			}

			pool := NewConnPool(func(context.Context, bool) (net.Conn, error) { return client, nil })
			defer pool.Close()
			r, _ := http.NewRequest(http.MethodPost, "http://node/", nil)
			_, err := pool.Exchange(t.Context(), time.Minute, r, nil, nil, &Response{Header: http.Header{}})
			if !errors.Is(err, syscall.ETIMEDOUT) {
				t.Errorf("the request ended with %v, want the kernel's timeout", err)
			}
		})
	}
}

// A follower's connections pass through TLS and the fault layer.
func TestOnlySessionsGetTCPTimeouts(t *testing.T) {
	for _, shared := range []bool{true, false} {
		client, _ := tcpPair(t)
		faults := fault.New("east/1", func(string) string { return "east/2" }, 1)
		dial := faults.RPCDialer(func(context.Context, string, string) (net.Conn, error) { return client, nil })
		pool := NewConnPool(func(ctx context.Context, _ bool) (net.Conn, error) {
			conn, err := dial(ctx, "tcp", "node:1")
			return tls.Client(conn, &tls.Config{ServerName: "node"}), err
		})
		if _, err := pool.open(t.Context(), shared); err != nil {
			t.Fatal(err)
		}

		var millis int
		withSocket(t, client, func(fd int) (err error) {
			millis, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			return err
		})
		if hasTimeout := millis > 0; hasTimeout != shared {
			t.Errorf("shared: %t, but TCP_USER_TIMEOUT is %d ms", shared, millis)
		}
		pool.Close()
	}
}
