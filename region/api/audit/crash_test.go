package audit

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// copyOf returns a copy of a log's files, which is what a crash at this moment would leave.
func copyOf(t *testing.T, l *Log) string {
	dir := filepath.Join(t.TempDir(), "audit")
	if err := os.CopyFS(dir, os.DirFS(l.config.Dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// restart opens the log in dir, records one request, closes the log, and returns all its records.
func restart(t *testing.T, dir string) (names []string, records []*Record) {
	l := open(t, func(c *Config) { c.Dir = dir })
	l.Record(callWithID(2))
	l.Close()
	if result, err := Check(dir, nil); err != nil || len(result.Problems) > 0 {
		t.Errorf("broken hash chain: %v, %v", result.Problems, err)
	}
	r := NewReader(dir)
	defer r.Close()
	records = read(t, r)
	for _, record := range records {
		names = append(names, record.Event.Name)
	}
	return names, records
}

func TestCrashIsRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, func(*Config) {})
		call := callWithID(1)
		call.At = 1234
		l.Record(call)
		time.Sleep(time.Second)
		dir := copyOf(t, l)

		names, records := restart(t, dir)
		want := []string{"ListKeys", "AuditLogInterrupted", "ListKeys"}
		if !slices.Equal(names, want) {
			t.Fatalf("after a crash: got %v, want %v", names, want)
		}
		if got := records[1].Event.Meridian.TimeMillis; got != call.At {
			t.Errorf("the notice has time %d, want %d of the record before it", got, call.At)
		}
		names, _ = restart(t, dir)
		if want = append(want, "ListKeys"); !slices.Equal(names, want) {
			t.Errorf("after a shutdown: got %v, want %v", names, want)
		}
	})
}

func TestCrashBeforeFirstRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names, records := restart(t, copyOf(t, open(t, func(*Config) {})))
		if want := []string{"AuditLogInterrupted", "ListKeys"}; !slices.Equal(names, want) {
			t.Fatalf("got %v, want %v", names, want)
		}
		if got, want := records[0].Event.Meridian.TimeMillis, time.Now().UnixMilli(); want-got > 1000 {
			t.Errorf("the notice has time %d, want about %d", got, want)
		}
	})
}

func TestFlushSyncsQueuedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, func(c *Config) { c.Queue = 2 })
		for i := range 4 { // overflows the queue
			l.Record(callWithID(i))
		}
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		r := NewReader(l.config.Dir)
		defer r.Close()
		if written := len(read(t, r)); written < 3 || l.Head().Number != uint64(written) {
			t.Errorf("%d records are written and %d synced, want at least 3 of each", written, l.Head().Number)
		}
	})
}
