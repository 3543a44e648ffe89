package gateway

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/ticket"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// A client disconnects and writes again at once, before the handler of its first write can have noticed. This needs
// real sockets.
func TestNextWriteOvertakesDisconnectedClient(t *testing.T) {
	const region = "eu-west-1"
	g := newTestGateway(t, region)
	tickets := make(chan ticket.Ticket)
	g.nodes[region+"/1"].do = func(_ http.ResponseWriter, r *http.Request) {
		r = inject.Accept(r, r.Header[forward.RequestIDHeader])
		tickets <- ticket.Parse(inject.From(r.Context()).Ticket)
		<-t.Context().Done()
	}
	addr := g.serveOnSocket(t, region)

	var node ticket.Ledger
	write := func() (ticket.Ticket, io.Closer) {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if err := g.signed(t, region, "DisableKey").Write(conn); err != nil {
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

// A client leaves while the gateway holds its write, as for a fault rule, and another write is forwarded meanwhile.
func TestHeldWriteOfDisconnectedClientIsDropped(t *testing.T) {
	const region = "eu-west-1"
	g := newTestGateway(t, region)
	held, resume, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	g.gateway.intercept = func(_ context.Context, r *rules.Request, next func() rules.Response) {
		if r.Operation == "DisableKey" {
			defer close(ended)
			close(held)
			<-resume
		}
		next()
	}
	executed := make(chan string, 2)
	g.nodes[region+"/1"].do = func(_ http.ResponseWriter, r *http.Request) {
		r = inject.Accept(r, r.Header[forward.RequestIDHeader])
		if !inject.From(r.Context()).DryRun {
			executed <- r.Header.Get("X-Amz-Target")
		}
	}
	conn, err := net.Dial("tcp", g.serveOnSocket(t, region))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := g.signed(t, region, "DisableKey").Write(conn); err != nil {
		t.Fatal(err)
	}
	<-held
	if _, err := io.WriteString(conn, "POST"); err != nil { // pipelining hides the disconnect from the context
		t.Fatal(err)
	}
	time.Sleep(50 * time.Millisecond) // the client's timeout; an earlier close counts as a half-close
	conn.Close()

	send(t, g.signed(t, region, "EnableKey"))
	<-executed
	close(resume)
	<-ended
	if len(executed) > 0 {
		t.Errorf("the node received %s after EnableKey", <-executed)
	}
}

// serveOnSocket starts the gateway's own HTTP server, and returns its address.
func (g *testGateway) serveOnSocket(t *testing.T, region string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := g.gateway.newServer(region, new(httpserver.Memory))
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return l.Addr().String()
}
