package hangup

import (
	"crypto/tls"
	"io"
	"net"
	"slices"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns the server's end of a new connection. If hangUp is set, that end has received the client's FIN.
func connect(t *testing.T, hangUp bool) net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	t.Cleanup(func() { client.Close() })
	server, err := l.Accept()
	must(t, err)
	t.Cleanup(func() { server.Close() })

	_, err = io.WriteString(client, "data is no hang-up")
	must(t, err)
	if hangUp {
		must(t, client.Close())
		_, err := io.ReadAll(server)
		must(t, err)
	}
	return server
}

func TestPoll(t *testing.T) {
	inMemory, peer := net.Pipe()
	must(t, peer.Close())
	sockets := []Socket{
		SocketOf(inMemory),
		SocketOf(connect(t, true)),
		SocketOf(connect(t, false)),
		SocketOf(tls.Server(connect(t, true), nil)),
	}
	if got, want := Poll(sockets), []int{1, 3}; !slices.Equal(got, want) {
		t.Errorf("the sockets %v have hung up, want %v", got, want)
	}
}

func TestReusedDescriptor(t *testing.T) {
	conn := connect(t, false)
	closed := SocketOf(conn)
	must(t, conn.Close())
	closed.fd = SocketOf(connect(t, true)).fd // as if the kernel had given its descriptor to the new connection
	if closed.HungUp() {
		t.Error("a closed socket reports the hang-up of another connection")
	}
}
