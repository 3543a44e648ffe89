package page

import (
	"encoding/json"
	"strings"
	"testing"
)

// At returns the last value observed before the given time, unless that observation is too old.
func TestSnapshots(t *testing.T) {
	p := NewSnapshots(3)
	for at, v := range []string{"", "a", "a", "b"} { // the index is the time in seconds
		if v != "" {
			p.Add(int64(at)*1000, v)
		}
	}
	p.Add(20_000, "c")
	for at, want := range map[int64]string{999: "", 1000: `"a"`, 2900: `"a"`, 3000: `"b"`, 6000: `"b"`, 6001: "", 19_999: "", 20_000: `"c"`} {
		if got := string(p.At(at)); got != want {
			t.Errorf("at %d: %s, want %s", at, got, want)
		}
	}
	for at := range int64(100) {
		p.Add(30_000+at, at)
	}
	if len(p.entries) > 6 || string(p.At(30_099)) != "99" || p.At(20_000) != nil {
		t.Errorf("%d moments are kept, the last %s", len(p.entries), p.At(30_099))
	}
}

// A client receives each entry once, or the whole list if it has fallen too far behind.
func TestFeed(t *testing.T) {
	f := newFeed(3)
	next := func(mark string) (string, string) {
		update := f.since(mark)
		var more FeedDelta
		if update.Value != nil {
			if err := json.Unmarshal(update.Value, &more); err != nil {
				t.Fatal(err)
			}
		}
		text := ""
		for _, e := range more.List {
			text += string(e)
		}
		if more.Replace {
			text = "whole " + text
		}
		return update.Mark, text
	}
	want := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f.Add(1)
	mark, got := next("")
	want(got, "whole 1")
	_, got = next(mark)
	want(got, "")
	f.Add(2)
	f.Add(3)
	late, got := next(mark)
	want(got, "23")
	for i := range 9 {
		f.Add(i)
	}
	_, got = next(late)
	want(got, "whole 678")
	for _, strange := range []string{"x.1", strings.Split(mark, ".")[0] + ".-5", strings.Split(mark, ".")[0] + ".99", ".", "9"} {
		_, got = next(strange)
		want(got, "whole 678")
	}
}
