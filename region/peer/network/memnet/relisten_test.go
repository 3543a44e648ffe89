package memnet

import "testing"

// TestClosedListenersAreReleased covers a server that restarts its nodes at every reset.
func TestClosedListenersAreReleased(t *testing.T) {
	h := New().Host()
	for range 3 {
		l, err := h.Listen("127.0.0.1:4566")
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
	if len(h.ports) > 1 {
		t.Errorf("the host keeps %d listeners for one address", len(h.ports))
	}
}
