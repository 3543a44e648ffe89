package forward

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

type peerWithClocks struct {
	peer
	clocks Clocks
}

func (p peerWithClocks) Clocks() Clocks { return p.clocks }

func (peer) Clocks() Clocks                  { return Clocks{} }
func (peer) CheckDisk(context.Context) error { return nil }
func (peer) Reach(context.Context) int       { return 0 }
func (peer) Invite(uint64)                   {}

func TestClocks(t *testing.T) {
	want := Clocks{Node: "a/2", Wall: time.Unix(1, 2), Kept: time.Unix(3, 4), Jumped: true, System: time.Unix(5, 6)}
	node := listen(t, testHello)
	serve(t, node, Handler(http.NotFoundHandler(), peerWithClocks{clocks: want}))
	client := NewClient(listen(t, testHello))
	defer client.Close()

	got, err := client.Clocks(t.Context(), node.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("Clocks (-want +got):\n%s", diff)
	}
	if ms, err := client.Clock(t.Context(), node.Addr().String()); ms != 1234 {
		t.Errorf("Clock returned %d and %v, want 1234", ms, err)
	}
}

func TestDiskCheckFailsOnNotFound(t *testing.T) {
	node := listen(t, testHello)
	serve(t, node, http.NotFoundHandler())
	client := NewClient(listen(t, testHello))
	defer client.Close()

	if err := client.CheckDisk(t.Context(), node.Addr().String()); err == nil {
		t.Error("a node that responded with 404 passed the disk check")
	}
}
