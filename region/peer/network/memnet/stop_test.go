package memnet

import "testing"

// A killed host must be silent from the start of Kill, not only once each connection has been closed.
func TestStoppedHostCannotWrite(t *testing.T) {
	network := New()
	listener, err := network.Host().Listen("127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	host := network.Host()
	conn, err := host.DialContext(t.Context(), "tcp", "127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	const poweredOff = false
	host.stop(poweredOff)
	if _, err := conn.Write([]byte("x")); err == nil {
		t.Error("a killed host wrote to a connection that was not closed yet")
	}
}
