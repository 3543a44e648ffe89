package fdlimit

import (
	"net"
	"testing"
)

// queue is a listener that returns the given connections.
type queue struct {
	net.Listener
	conns []net.Conn
}

func (q *queue) Accept() (net.Conn, error) {
	next := q.conns[0]
	q.conns = q.conns[1:]
	return next, nil
}

func TestAcceptClosesReservedDescriptors(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	inMemory, _ := net.Pipe()
	conns := []net.Conn{socket, inMemory}

	if got, _ := acceptBelow(&queue{conns: conns}, descriptor(socket)+1); got != socket {
		t.Error("a socket below the ceiling was rejected")
	}
	if got, _ := acceptBelow(&queue{conns: conns}, descriptor(socket)); got != inMemory {
		t.Error("a socket at the ceiling was accepted")
	}
	if err := socket.Close(); err == nil {
		t.Error("the rejected socket was left open")
	}
}
