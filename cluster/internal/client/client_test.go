package client

import (
	"errors"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestLogsAreMergedByTime(t *testing.T) {
	c := &Client{Dir: layout.Dir(t.TempDir()), Layout: new(layout.Cluster)}
	write := func(name, text string) {
		d := c.Dir.Node(name)
		if err := errors.Join(os.MkdirAll(string(d), 0o755), os.WriteFile(d.Log(), []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	write("us-east-1/1", "time=2026-01-01T00:00:01.5Z level=INFO msg=b\ngoroutine 1:\ntime=2026-01-01T00:00:03Z msg=d\nhalf a line")
	write("us-east-1/2", "time=2026-01-01T00:00:01.25Z msg=a\n2026-01-01T01:00:02+01:00 c\n"+strings.Repeat("x", maxLine+5)+"\n")
	var got []string
	err := c.Logs(t.Context(), []string{"us-east-1/1", "us-east-1/2", "us-east-1/3"}, 0, false, func(l Line) error {
		got = append(got, l.Node[len(l.Node)-1:]+l.Text[max(0, len(l.Text)-1):])
		return nil
	})
	// The stack trace line stays after message b, and a line longer than maxLine is split.
	want := []string{"2a", "1b", "1:", "2c", "2x", "2x", "1d"}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
}

func TestLeaderOfPrefersHighestTerm(t *testing.T) {
	name, term := LeaderOf(map[string]adminapi.Status{
		"a": {Name: "a", Role: adminapi.Leader, Term: 3}, // a stale leader
		"b": {Name: "b", Role: adminapi.Leader, Term: 5},
		"c": {Name: "c", Role: adminapi.Follower, Term: 6, Leader: "d"},
	})
	if name != "b" || term != 5 {
		t.Errorf("%s in term %d", name, term)
	}
	if name, _ := LeaderOf(nil); name != "" {
		t.Errorf("%s leads, want no leader", name)
	}
}

// TestParseTimestamp covers the text and JSON log formats.
func TestParseTimestamp(t *testing.T) {
	var text, json strings.Builder
	at := time.Date(2026, 1, 2, 3, 4, 5, 678_000_000, time.UTC)
	for _, h := range []slog.Handler{slog.NewTextHandler(&text, nil), slog.NewJSONHandler(&json, nil)} {
		if err := h.Handle(t.Context(), slog.NewRecord(at, slog.LevelInfo, "node started", 0)); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range []string{text.String(), json.String()} {
		if got := parseTimestamp(line); got != "2026-01-02T03:04:05.678000000Z" {
			t.Errorf("parseTimestamp(%q) = %q", line, got)
		}
	}
	for _, line := range []string{"", `{"time":"`, `{"time":"yesterday"}`, "panic: no time"} {
		if got := parseTimestamp(line); got != "" {
			t.Errorf("parseTimestamp(%q) = %q", line, got)
		}
	}
}
