package ticket

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/hangup"
)

// departedClient returns a client whose socket has received a FIN that the gateway has not noticed yet.
func departedClient(t *testing.T) *Client {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	must(err)
	must(client.Close())
	server, err := l.Accept()
	must(err)
	t.Cleanup(func() { server.Close() })
	_, err = io.ReadAll(server)
	must(err)

	return &Client{
		Arrived: time.Now().Add(-time.Hour),
		Closed:  func() bool { return false },
		Socket:  hangup.SocketOf(server),
	}
}

func TestSocketShowsThatClientLeft(t *testing.T) {
	var gateway Issuer
	var node Ledger
	first := gateway.Begin(departedClient(t))
	node.Note(gateway.Begin(nil))
	if !node.Overtaken(first) {
		t.Error("a later write did not give up the attempt of a client that has left")
	}
	if late := gateway.Begin(departedClient(t)); late.number() != 0 {
		t.Error("a client that has left got a ticket after another write")
	}
}
