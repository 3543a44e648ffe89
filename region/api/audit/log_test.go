package audit

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func open(t testing.TB, change func(*Config)) *Log {
	t.Helper()
	c := testConfig()
	c.Dir = t.TempDir()
	change(&c)
	l, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func callWithID(n int) Call {
	call := callOf(user())
	call.RequestID = fmt.Sprint(n)
	return Call{Operation: operation("ListKeys"), Call: call, Input: &kmsapi.ListKeysRequest{}}
}

func read(t testing.TB, r *Reader) (records []*Record) {
	t.Helper()
	if err := r.Read(func(r *Record) error {
		records = append(records, r)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return records
}

// TestReaderSeesEachRecordOnce tails a log through many rotations, then rereads it from the start.
func TestReaderSeesEachRecordOnce(t *testing.T) {
	l := open(t, func(c *Config) { c.MaxFileBytes, c.MaxFiles = 4000, 1000 })
	const calls = 300
	follower := NewReader(l.config.Dir)
	defer follower.Close()
	var seen []*Record
	for i := range calls {
		l.Record(callWithID(i))
		if i%7 == 0 {
			seen = append(seen, read(t, follower)...)
		}
	}
	l.Close()
	seen = append(seen, read(t, follower)...)
	fresh := NewReader(l.config.Dir)
	defer fresh.Close()
	for how, records := range map[string][]*Record{"following": seen, "afterwards": read(t, fresh)} {
		if len(records) != calls {
			t.Fatalf("%s: %d records, want %d", how, len(records), calls)
		}
		for i, r := range records {
			if r.Event.RequestID != fmt.Sprint(i) {
				t.Fatalf("%s: record %d is of request %s", how, i, r.Event.RequestID)
			}
		}
	}
	if files, _ := fileNumbers(l.config.Dir); len(files) < 10 {
		t.Errorf("got %d files, want at least 10", len(files))
	}
}

func TestRotationDeletesOldFiles(t *testing.T) {
	l := open(t, func(c *Config) { c.MaxFileBytes, c.MaxFiles = 2000, 3 })
	for i := range 100 {
		l.Record(callWithID(i))
	}
	l.Close()
	files, _ := fileNumbers(l.config.Dir)
	if len(files) > 3 || files[0] == 1 {
		t.Errorf("files are %v", files)
	}
	for _, n := range files {
		if info, err := os.Stat(filepath.Join(l.config.Dir, fileName(n))); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("file %d: %v, %v", n, info, err)
		}
	}
	r := NewReader(l.config.Dir)
	defer r.Close()
	if records := read(t, r); len(records) == 0 || records[len(records)-1].Event.RequestID != "99" {
		t.Errorf("the newest record is not there: %d records", len(records))
	}
}

// TestLossIsRecorded overflows the queue while the writer is blocked.
func TestLossIsRecorded(t *testing.T) {
	held, reached := make(chan struct{}), make(chan struct{})
	var once sync.Once
	l := open(t, func(c *Config) {
		c.Queue = 4
		newID := c.NewID
		c.NewID = func() string {
			once.Do(func() {
				close(reached)
				<-held
			})
			return newID()
		}
	})
	l.Record(callWithID(0))
	<-reached // the writer has dequeued the first request
	for i := range 10 {
		l.Record(callWithID(1 + i)) // the test would deadlock if Note blocked
	}
	if l.Lost() != 6 {
		t.Errorf("%d lost, want 6: four have room", l.Lost())
	}
	close(held)
	l.Close()
	r := NewReader(l.config.Dir)
	defer r.Close()
	calls, lost := 0, ""
	for _, record := range read(t, r) {
		switch record.Event.Name {
		case "ListKeys":
			calls++
		case "AuditRecordsLost":
			lost += record.Line
		}
	}
	if calls != 5 || !strings.Contains(lost, `"serviceEventDetails":{"records":6}`) || l.Lost() != 0 {
		t.Errorf("recorded %d requests, want 5; loss record %q; %d unreported", calls, lost, l.Lost())
	}
}

// TestQueueMemoryIsBounded checks that a request larger than MaxQueued is dropped.
func TestQueueMemoryIsBounded(t *testing.T) {
	l := open(t, func(c *Config) { c.MaxQueued = 1 << 20 })
	c := callWithID(1)
	c.Call.Raw.Body = make([]byte, 1<<20)
	l.Record(c)
	if l.Lost() != 1 {
		t.Error("a body of more than the limit went into the queue")
	}
}

// TestResumeAfterTornWrite opens a log whose last line was cut short by a crash.
func TestResumeAfterTornWrite(t *testing.T) {
	dir := t.TempDir()
	half := `{"eventName":"Encrypt","requestID":"half`
	if err := os.WriteFile(filepath.Join(dir, fileName(7)), []byte(half), 0o600); err != nil {
		t.Fatal(err)
	}
	l := open(t, func(c *Config) { c.Dir = dir })
	l.Record(callWithID(1))
	l.Close()
	r := NewReader(dir)
	defer r.Close()
	if records := read(t, r); len(records) != 1 || records[0].Event.RequestID != "1" {
		t.Errorf("%d records", len(records))
	}
	l.Record(callWithID(2)) // Note after Close must not panic
	if l.Lost() != 1 {
		t.Error("a call after Close is not counted")
	}
}

// TestFileIsReopenedAfterWriteError checks that the write after a failed one succeeds.
func TestFileIsReopenedAfterWriteError(t *testing.T) {
	c := testConfig()
	c.Dir = filepath.Join(t.TempDir(), "audit")
	f, err := openFiles(&c)
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	f.file.Close() // simulate a disk failure
	if f.write([]byte("{}\n"), f.chain()) {
		t.Error("a write to a closed file worked")
	}
	if !f.write([]byte("{}\n"), f.chain()) {
		t.Error("file was not reopened after a write error")
	}
}

// FuzzReader checks that Reader never panics and returns only complete lines of the file.
func FuzzReader(f *testing.F) {
	f.Add([]byte(`{"eventName":"Encrypt","resources":[{"ARN":"` + key1 + `"}]}` + "\n{}\nx\n{"))
	f.Add([]byte("\n\n\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, fileName(1)), b, 0o600); err != nil {
			t.Fatal(err)
		}
		r := NewReader(dir)
		defer r.Close()
		for _, record := range read(t, r) {
			if strings.Contains(record.Line, "\n") || !strings.Contains(string(b), record.Line+"\n") {
				t.Errorf("no line of the file: %q", record.Line)
			}
			record.Concerns("k")
		}
	})
}

// TestEncodingPanicLosesOneRecord checks that a panic drops only its own record and that the loss
// is reported.
func TestEncodingPanicLosesOneRecord(t *testing.T) {
	var output strings.Builder
	l := open(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&output, nil)) })
	l.Record(callWithID(1))
	broken := callWithID(2)
	broken.Input = (*kmsapi.ListKeysRequest)(nil) // a typed nil pointer makes the encoder panic
	l.Record(broken)
	l.Record(callWithID(3))
	l.Close()
	r := NewReader(l.config.Dir)
	defer r.Close()
	var names []string
	for _, one := range read(t, r) {
		names = append(names, one.Event.Name+" "+one.Event.RequestID)
	}
	if got := strings.Join(names, ", "); got != "ListKeys 1, ListKeys 3, AuditRecordsLost " {
		t.Errorf("recorded are %s", got)
	}
	if !strings.Contains(output.String(), "request=2") || !strings.Contains(output.String(), "record.go") {
		t.Errorf("log lacks the request ID or stack trace: %s", &output)
	}
}
