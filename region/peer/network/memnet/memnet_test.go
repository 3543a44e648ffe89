package memnet_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"

	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

const addr = "127.0.0.1:4566"

// pair returns both ends of a new connection and their hosts, client first.
func pair(t *testing.T) (near, far net.Conn, dialer, server *memnet.Host) {
	t.Helper()
	n := memnet.New()
	dialer, server = n.Host(), n.Host()
	l, err := server.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	if near, err = dialer.DialContext(t.Context(), "tcp", addr); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far, dialer, server
}

// TestConn runs the standard net.Conn conformance tests.
func TestConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		near, far, _, _ := pair(t)
		return near, far, func() { near.Close(); far.Close() }, nil
	})
}

// TestKill checks that a peer reads a killed host's buffered data and then EOF.
func TestKill(t *testing.T) {
	near, far, dialer, server := pair(t)
	if _, err := far.Write([]byte("last words")); err != nil {
		t.Fatal(err)
	}
	server.Kill()
	if got, err := io.ReadAll(near); err != nil || string(got) != "last words" {
		t.Errorf("read %q, %v", got, err)
	}
	if _, err := near.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("write: %v", err)
	}
	if _, err := dialer.DialContext(t.Context(), "tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial: %v", err)
	}
	if _, err := far.Write([]byte("x")); err == nil {
		t.Error("a dead process can write")
	}
}

// TestClosed checks that network.Closed reports only local closes, on TCP and memnet.
func TestClosed(t *testing.T) {
	for name, n := range map[string]network.Network{"TCP": new(network.TCP), "memory": memnet.New().Host()} {
		l, err := n.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		near, err := n.DialContext(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		far, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer far.Close()
		for _, want := range []bool{false, true} {
			if closed, known := network.Closed(near); closed != want || !known {
				t.Errorf("%s: closed %t, known %t; want %t", name, closed, known, want)
			}
			near.Close()
		}
		if closed, _ := network.Closed(far); closed {
			t.Errorf("%s: the other side did not close it", name)
		}
	}
}

// TestPowerOff checks that peers hang while a host is off, and get ECONNRESET after it restarts.
func TestPowerOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _, dialer, server := pair(t)
		server.PowerOff()
		if _, err := near.Write([]byte("anybody?")); err != nil {
			t.Errorf("write: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		if _, err := dialer.DialContext(ctx, "tcp", addr); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Minute {
			t.Errorf("dial: %v after %v", err, time.Since(began))
		}
		if err := near.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read: %v", err)
		}
		back := server.Restart()
		if _, err := back.Listen(addr); err != nil {
			t.Fatal(err)
		}
		if err := near.SetReadDeadline(time.Time{}); err != nil {
			t.Fatal(err)
		}
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read after it is back: %v", err)
		}
	})
}

// TestDialOutlastsPowerLoss checks that a pending dial is retransmitted, as a TCP SYN is.
func TestDialOutlastsPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, dialer, server := pair(t)
		server.PowerOff()
		began := time.Now()
		_, err := dialer.DialContext(t.Context(), "tcp", addr)
		if !errors.Is(err, syscall.ETIMEDOUT) || time.Since(began) != memnet.ConnectTimeout {
			t.Errorf("dial while the host is off: %v after %v", err, time.Since(began))
		}
		time.AfterFunc(2*time.Second, func() {
			if _, err := server.Restart().Listen(addr); err != nil {
				t.Error(err)
			}
		})
		began = time.Now()
		_, err = dialer.DialContext(t.Context(), "tcp", addr)
		if err != nil || time.Since(began) != 3*time.Second {
			t.Errorf("dial across a reboot: %v after %v, want a connection at the second retransmission",
				err, time.Since(began))
		}
	})
}

// TestBandwidthLimit checks that data arrives at the configured rate.
func TestBandwidthLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far, _, server := pair(t)
		server.SetBandwidth(1000)
		if _, err := near.Write(make([]byte, 60_000)); err != nil {
			t.Fatal(err)
		}
		near.Close()
		began := time.Now()
		if got, err := io.ReadAll(far); err != nil || len(got) != 60_000 || time.Since(began) != time.Minute {
			t.Errorf("read %d bytes in %v, %v", len(got), time.Since(began), err)
		}
	})
}
