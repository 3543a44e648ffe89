package faultlog

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func read(t *testing.T, l *Log) History {
	t.Helper()
	h, err := l.Read()
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// wantEntries compares the entries of h, with their times relative to start.
func wantEntries(t *testing.T, h History, start time.Time, want ...string) {
	t.Helper()
	var got []string
	for _, e := range h.Entries {
		end := "active"
		if !e.Active() {
			end = e.End.Sub(start).String()
		}
		got = append(got, strings.TrimSpace(fmt.Sprintf("%v %s %s %s", e.Begin.Sub(start), end, e.Text, e.Error)))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestEntriesBeginAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		l := Open(layout.Dir(t.TempDir()), t.Errorf)
		expiring := Fault{ID: "x", Text: "expires", Rule: fault.Rule{Until: start.Add(1500 * time.Millisecond)}}
		l.Begin(StaleReads(time.Second), Node(Paused, "a/1", "paused"), expiring)
		end := l.During(Action(Fence, "a", "fence"))
		time.Sleep(time.Second)
		l.Begin(Node(Paused, "a/1", "paused"), StaleReads(time.Minute))
		l.End("never begun")
		end(errors.New("timeout"))
		time.Sleep(time.Second)
		l.EndAll(Paused)
		l.End("x")
		h := read(t, l)
		stale := "eventual consistency: stale reads for up to "
		wantEntries(t, h, start,
			"0s 1s "+stale+"1s after a change",
			"0s 2s a/1 is paused",
			"0s 1.5s expires",
			"0s 1s fence timeout",
			"1s active "+stale+"1m0s after a change")
		wantEntries(t, h.Since(start.Add(2*time.Second)), start,
			"0s 2s a/1 is paused",
			"1s active "+stale+"1m0s after a change")
	})
}

func TestConcurrentWritersCompactWithoutLoss(t *testing.T) {
	sizetest.Slow(t)
	const writers, each = 4, MaxEnded / 2
	dir := layout.Dir(t.TempDir())
	Open(dir, t.Errorf).Begin(Node(Stopped, "oldest", "stopped"))
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			l := Open(dir, t.Errorf)
			for range each {
				l.During(Action(Clock, "", strings.Repeat("x", 100)))(nil)
			}
		})
	}
	wg.Wait()
	h := read(t, Open(dir, nil))
	if n := len(h.Entries); n <= MaxEnded || n > writers*each || h.CompleteAfter.IsZero() {
		t.Fatalf("%d entries, complete after %v; want some dropped, and at least %d kept", n, h.CompleteAfter, MaxEnded)
	}
	if last := h.Entries[len(h.Entries)-1].Seq; last != writers*each+1 {
		t.Errorf("the last entry is number %d, want %d", last, writers*each+1)
	}
	for i, e := range h.Entries {
		if e.Active() != (i == 0) {
			t.Fatalf("entry %d is %+v; want only the oldest to be active", i, e)
		}
	}
	if recent := h.Since(h.CompleteAfter.Add(1)); !recent.CompleteAfter.IsZero() {
		t.Error("the history after the last dropped entry is reported as incomplete")
	}
}

func TestTornLineIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		dir := layout.Dir(t.TempDir())
		if err := os.WriteFile(Path(dir), []byte(`{"at":"2000-01-`), 0o644); err != nil {
			t.Fatal(err)
		}
		l := Open(dir, t.Errorf)
		if h := read(t, l); !h.CompleteAfter.IsZero() {
			t.Error("a line that is still being written counts as damage")
		}
		time.Sleep(time.Second)
		l.Begin(Node(Stopped, "a", "killed"))
		h := read(t, l)
		wantEntries(t, h, start, "1s active a is killed")
		if !h.CompleteAfter.Equal(time.Now()) {
			t.Errorf("complete after %v, want the time of the next line", h.CompleteAfter)
		}
	})
}

func TestFailedWriteWarns(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	if err := os.Mkdir(Path(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	warned := false
	Open(dir, func(string, ...any) { warned = true }).End("x")
	if !warned {
		t.Error("no warning")
	}
}

func FuzzReplay(f *testing.F) {
	f.Add(`{"at":"2030-01-01T00:00:00Z","snapshot":{"entries":[{"id":"a"},{"id":"a"}]},"begin":[{"id":"b"}]}
{"at":"2029-01-01T00:00:00Z","end":["a","b"],"endKinds":[""]}
`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, e := range replay([]byte(text)).trimmed(0, time.Now()).Entries {
			if !e.Active() {
				t.Errorf("%+v was not trimmed", e)
			}
		}
	})
}
