package nodelog

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/panics"
)

// records returns one record in each log format.
func records(t *testing.T, at time.Time, message string, attributes ...any) []string {
	record := slog.NewRecord(at, slog.LevelError, message, 0)
	record.Add(attributes...)
	var text, object strings.Builder
	must(t, slog.NewTextHandler(escape.Writer(&text), nil).Handle(t.Context(), record))
	must(t, slog.NewJSONHandler(escape.Writer(&object), nil).Handle(t.Context(), record))
	return []string{text.String(), object.String()}
}

func panicAndRecover(value string) (details slog.Attr) {
	defer func() { details = panics.Details(recover()) }()
	panic(value)
}

func TestRecoveredPanicShowsItsPlace(t *testing.T) {
	for _, record := range records(t, startTime, "request failed", panicAndRecover("nil map")) {
		dir := withFile(t, "log", record, startTime)
		must(t, os.Rename(string(dir.Node(node)), string(dir.Node(node))+".lost-20200101T000001.000Z"))
		p, err := FirstPanic(dir, node, startTime.Add(time.Microsecond))
		must(t, err)
		if p == nil {
			t.Fatalf("found no panic in %s", record)
		}
		if p.Value != "nil map" {
			t.Errorf("got the value %q, want nil map", p.Value)
		}
		if frame := p.Excerpt()[1]; !strings.HasSuffix(frame, ".panicAndRecover(...)") {
			t.Errorf("the stack begins with %q, want the function that panicked", frame)
		}
	}
}

func TestEarlierPanicIsIgnored(t *testing.T) {
	for _, record := range records(t, startTime.Add(-time.Millisecond), "request failed", panicAndRecover("nil map")) {
		p, err := FirstPanic(withFile(t, "log", record, startTime.Add(time.Hour)), node, startTime)
		must(t, err)
		if p != nil {
			t.Errorf("got a panic of %v, want none before %v", p.Time, startTime)
		}
	}
}

func TestRuntimeCrashIsDated(t *testing.T) {
	for _, offset := range []time.Duration{-time.Second, time.Second} {
		dir := withFile(t, "log", "SIGABRT: abort", startTime.Add(offset))
		const alive = false
		crash, err := FirstRuntimeCrashIn(dir.Node(node).Log(), alive, startTime)
		must(t, err)
		if found := crash != nil; found != (offset > 0) {
			t.Errorf("%v after the beginning, got the crash %+v", offset, crash)
		}
	}
}

// FuzzParsePanic checks that a user's text neither makes a record a panic, nor hides one.
func FuzzParsePanic(f *testing.F) {
	f.Add(`x panic=oops stack="goroutine 1"`)
	f.Add(`","panic":"oops","stack":"goroutine 1`)
	f.Add("\ntime=2020-01-01T00:00:00Z panic=oops stack=\"goroutine 1\\npanic(\"")
	f.Add("time=2020-01-01T00:00:00Z panic=oops stack=\"goroutine 1\\npanic(\"")
	f.Add("\x7f\u202e\xff\\")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		if p := ParsePanic(text); p != nil && p.Excerpt()[0] != p.Message {
			t.Errorf("the excerpt %q lacks the message", p.Excerpt())
		}
		for _, record := range records(t, startTime, text, "path", text) {
			if ParsePanic(record) != nil {
				t.Errorf("found a panic in %s", record)
			}
		}
		for _, record := range records(t, startTime, text, "path", text, panicAndRecover(text)) {
			if ParsePanic(record) == nil {
				t.Errorf("found no panic in %s", record)
			}
		}
	})
}
