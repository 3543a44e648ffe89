package forward

import (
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

func TestClocksAcrossReleases(t *testing.T) {
	all := Clocks{Node: "a/2", Wall: time.Unix(1, 2), Kept: time.Unix(3, 4), Leapt: true, System: time.Unix(5, 6)}
	newer, older := listen(t, testHello), listen(t, testHello)
	serve(t, newer, Handler(http.NotFoundHandler(), peerWithClocks{clocks: all}))
	serve(t, older, Handler(http.NotFoundHandler(), peer{}))
	client := NewClient(listen(t, testHello))
	defer client.Close()

	for addr, want := range map[string]Clocks{
		newer.Addr().String(): all,
		older.Addr().String(): {Node: older.Addr().String(), Wall: time.UnixMilli(1234)},
	} {
		got, err := client.Clocks(t.Context(), addr)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("Clocks (-want +got):\n%s", diff)
		}
		if ms, err := client.Clock(t.Context(), addr); ms != 1234 {
			t.Errorf("the request of an earlier release returned %d and %v, want 1234", ms, err)
		}
	}
}
