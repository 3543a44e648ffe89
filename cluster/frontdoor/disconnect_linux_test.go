package frontdoor

import (
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/meridian-kms/meridian/internal/ticket"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/inject"
)

// A client disconnects and writes again at once, before the handler of its first write can have noticed. This needs
// real sockets.
func TestNextWriteOvertakesDisconnectedClient(t *testing.T) {
	const region = "eu-west-1"
	d := newTestDoor(t, region)
	tickets := make(chan ticket.Ticket)
	d.nodes[region+"/1"].do = func(_ http.ResponseWriter, r *http.Request) {
		r = inject.Accept(r, r.Header[forward.RequestIDHeader])
		tickets <- ticket.Parse(inject.From(r.Context()).Ticket)
		<-t.Context().Done()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := d.front.newServer(region, new(httpserver.Memory))
	go server.Serve(l)
	defer server.Close()

	var node ticket.Ledger
	write := func() (ticket.Ticket, io.Closer) {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if err := d.signed(t, region, "DisableKey").Write(conn); err != nil {
			t.Fatal(err)
		}
		received := <-tickets
		node.Note(received)
		return received, conn
	}
	patient, _ := write()
	impatient, conn := write()
	conn.Close()
	write()

	if !node.Overtaken(impatient) {
		t.Error("the write of the client that has left can still take effect")
	}
	if node.Overtaken(patient) {
		t.Error("the write of the client that still waits is overtaken")
	}
}
