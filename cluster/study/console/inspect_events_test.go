package console

import (
	"context"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestPartitionBlamesOnlyItsOwnLink(t *testing.T) {
	var s linkStates
	s.Faults = []fault.Rule{{Kind: fault.Partition, A: "a", B: "b"}, {Kind: fault.Partition, A: "c", B: "d", OneWay: true}}
	for link, want := range map[[2]string]bool{
		{"a", "b"}: true, {"b", "a"}: true, {"c", "a"}: false, {"a", "c"}: false, {"c", "d"}: true, {"d", "c"}: false,
	} {
		if got := partitioned(s.Faults, link[0], link[1]); got != want {
			t.Errorf("%s to %s: partitioned %t, want %t", link[0], link[1], got, want)
		}
	}
}

// sizedLog is an event log whose records have the given numbers of events. It counts the events that are read.
type sizedLog struct {
	sizes []int
	read  int
}

func (l *sizedLog) Events(_ context.Context, q adminapi.EventQuery) iter.Seq2[adminapi.Event, error] {
	return func(yield func(adminapi.Event, error) bool) {
		for seq := q.From; seq <= uint64(len(l.sizes)); seq++ {
			for i := range l.sizes[seq-1] {
				l.read++
				if !yield(adminapi.Event{Seq: seq, I: i}, nil) {
					return
				}
			}
		}
	}
}

func TestCursorLimitsEvents(t *testing.T) {
	const maxEvents = 100
	records := func(n, size int) []int { return slices.Repeat([]int{size}, n) }
	for _, c := range []struct {
		name       string
		sizes      []int
		wantEvents int
	}{
		{"empty", nil, 0},
		{"short log", records(10, 2), 20},
		{"window", records(80, 1), 50},
		{"group commits", records(50, 30), 90},
		{"small records after group commits", append(records(40, 90), records(7, 1)...), 7},
		{"one record above the limit", records(50, 150), 150},
	} {
		t.Run(c.name, func(t *testing.T) {
			log := &sizedLog{sizes: c.sizes}
			cur := logCursor{window: 50, maxEvents: maxEvents}
			read := func() []adminapi.Event { return cur.read(t.Context(), log, uint64(len(log.sizes))) }
			events := read()
			if len(events) != c.wantEvents {
				t.Errorf("the first read returned %d events, want %d", len(events), c.wantEvents)
			}
			if !slices.IsSortedFunc(events, func(a, b adminapi.Event) int { return int(a.Seq) - int(b.Seq) }) {
				t.Error("the events are not in log order")
			}
			if log.read > 2*maxEvents {
				t.Errorf("the node streamed %d events, want at most %d", log.read, 2*maxEvents)
			}

			log.sizes = append(log.sizes, maxEvents)
			if got := len(read()); got != maxEvents {
				t.Errorf("the second read returned %d events, want the %d new ones", got, maxEvents)
			}
			log.sizes = append(log.sizes, maxEvents, 1)
			read()
			if !cur.stale {
				t.Error("the cursor read more than maxEvents instead of becoming stale")
			}
		})
	}
}

func TestInspectorURLsServeTheConsole(t *testing.T) {
	mux := http.NewServeMux()
	new(console).handleInspector(mux)
	want := httptest.NewRecorder()
	servePage(want, httptest.NewRequest(http.MethodGet, Path, nil))
	for _, path := range []string{inspectPath, inspectPath + "/"} {
		got := httptest.NewRecorder()
		mux.ServeHTTP(got, httptest.NewRequest(http.MethodGet, path, nil))
		if got.Code != http.StatusOK || got.Body.String() != want.Body.String() {
			t.Errorf("%s: got status %d and %.80q, want the console's page", path, got.Code, got.Body)
		}
	}
}
