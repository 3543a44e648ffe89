package recorder

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

const invocationHeader = "Amz-Sdk-Invocation-Id"

// begin registers a KMS request from remote address addr. The header arguments alternate names and values.
func begin(r *Recorder, addr, operation, accessKey, region string, body []byte, header ...string) *Pending {
	req := &http.Request{RemoteAddr: addr, Header: http.Header{}}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	x := &rules.Request{Operation: operation, Region: region, AccessKey: accessKey, RequestID: "id", Body: body}
	x.ReadHeaders(req.Header)
	op, _ := kmsapi.Lookup(operation)
	return r.Begin(req, x, time.Now(), op.ReadOnly())
}

func respond(status int, header http.Header, body []byte) forward.Response {
	return forward.Response{Status: status, Header: header, Body: body}
}

func record(t *testing.T, r *Recorder, maxBytes int64) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "run.jsonl")
	r.apply(config{File: file, MaxBytes: maxBytes})
	if s := r.Status(); s.Error != "" || s.File != file {
		t.Fatalf("recorder state = %+v, want the file %s and no error", s, file)
	}
	return file
}

func recorded(t *testing.T, file string) *history.History {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	h, err := history.Read(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// TestRecorderInFlightAndRetries checks that the history includes requests in flight when recording
// starts or stops, and that a retry is backdated to its first attempt.
func TestRecorderInFlightAndRetries(t *testing.T) {
	r := New("cluster", nil)
	body := []byte(`{"KeyId":"k","Description":"d"}`)
	before := begin(r, "a", "UpdateKeyDescription", "test", "us-east-1", body)
	file := record(t, r, 1<<20)
	r.End(before, respond(200, http.Header{}, nil), "")
	first := begin(r, "a", "DisableKey", "test", "us-east-1", body, invocationHeader, "i1")
	r.End(first, respond(500, http.Header{}, []byte(`{"__type":"KMSInternalException"}`)), "")
	between := begin(r, "b", "DescribeKey", "test", "us-east-1", body, "X-Meridian-Consistency", "session")
	r.End(between, respond(200, http.Header{}, []byte(`{}`)), "")
	again := begin(r, "b", "DisableKey", "test", "us-east-1", body, invocationHeader, "i1")
	r.End(again, respond(200, http.Header{}, nil), "")
	open := begin(r, "c", "EnableKey", "AKIAOTHER", "eu-west-1", body, invocationHeader, "i2")
	r.apply(config{})
	r.End(open, respond(200, http.Header{}, nil), "")
	if r.Status().File != "" {
		t.Errorf("still recording: %+v", r.Status())
	}

	h := recorded(t, file)
	var got []string
	for _, e := range h.Entries {
		got = append(got, e.Client+" "+e.Operation+" "+string(e.Outcome))
	}
	want := "c1 UpdateKeyDescription ok, c1 DisableKey unknown, c2/3 DescribeKey ok, c2 DisableKey ok, c3 EnableKey unknown"
	if strings.Join(got, ", ") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, ", "), want)
	}
	if e := h.Entries[0]; e.Start != 0 {
		t.Errorf("a request in flight when recording started has start time %d, want 0", e.Start)
	}
	if attempt, repeat := h.Entries[1], h.Entries[3]; repeat.Start > attempt.End {
		t.Errorf("the retry starts at %d, after its first attempt ended at %d", repeat.Start, attempt.End)
	}
	if len(h.Marks) != 1 || h.Marks[0].Text != recording.MarkEnd {
		t.Errorf("marks = %+v, want only %q", h.Marks, recording.MarkEnd)
	}
	if h.Header.Cluster != "cluster" {
		t.Errorf("the header's cluster ID = %q, want cluster", h.Header.Cluster)
	}
}

// A read can see a write that is still in flight, and that a killed gateway would never record.
func TestRecorderNotesWriteInFlight(t *testing.T) {
	r := New("cluster", nil)
	file := record(t, r, 1<<20)
	body := []byte(`{"KeyId":"k"}`)
	writing := begin(r, "a", "DisableKey", "test", "us-east-1", body)
	reading := begin(r, "b", "DescribeKey", "test", "us-east-1", body)
	r.End(reading, respond(200, http.Header{}, nil), "")
	r.End(writing, respond(200, http.Header{}, nil), "")
	r.apply(config{})

	entries := recorded(t, file).Entries
	if got, want := entries[0].Complete, writing.call.Start-1; got != want {
		t.Errorf("after the read, the history is complete until %d, want %d", got, want)
	}
	if got, want := entries[1].Complete, entries[1].End; got != want {
		t.Errorf("after the write, the history is complete until %d, want %d", got, want)
	}
}

// TestPendingIsImmutable checks that End does not modify a Pending, which a stopping
// recording may also read.
func TestPendingIsImmutable(t *testing.T) {
	r := New("cluster", nil)
	f := begin(r, "a", "DescribeKey", "test", "us-east-1", []byte(`{"KeyId":"k"}`))
	before := *f
	r.End(f, respond(200, http.Header{}, []byte(`{}`)), "")
	if !reflect.DeepEqual(*f, before) {
		t.Errorf("End modified the Pending: got %+v, want %+v", *f, before)
	}
}

// TestRecorderIsBounded checks that recording stops at the size limit and reports it, and that a
// restarted gateway continues in a new file.
func TestRecorderIsBounded(t *testing.T) {
	r := New("cluster", nil)
	file := record(t, r, 4096)
	for range 200 {
		r.End(begin(r, "a", "DescribeKey", "test", "us-east-1", []byte(`{"KeyId":"k"}`)), respond(200, http.Header{}, []byte(`{}`)), "")
	}
	s := r.Status()
	if !s.Full {
		t.Error("the recording is not full after exceeding its limit")
	}
	if s.Calls >= 200 {
		t.Errorf("recorded %d requests, want fewer than the 200 sent", s.Calls)
	}
	if s.Bytes < 4096 || s.Bytes > 8192 {
		t.Errorf("recorded %d bytes, want 4096 to 8192", s.Bytes)
	}
	if h := recorded(t, file); len(h.Entries) != int(s.Calls) || h.Marks[len(h.Marks)-1].Text != recording.MarkFull {
		t.Errorf("%d calls, %+v", len(h.Entries), h.Marks)
	}
	next := New("cluster", nil)
	next.apply(config{File: file, MaxBytes: 4096})
	if s := next.Status(); s.File != file+".2" || s.Error != "" {
		t.Errorf("state of the next recorder = %+v, want the file %s.2 and no error", s, file)
	}
	next.apply(config{})
	next.apply(config{File: filepath.Join(t.TempDir(), "no", "such", "folder"), MaxBytes: 4096})
	if s := next.Status(); s.Error == "" {
		t.Errorf("no error for a file in a missing directory: %+v", s)
	}
}

// TestRecorderCachesAccounts checks that a request without a response is attributed to the account
// from an earlier response for the same access key.
func TestRecorderCachesAccounts(t *testing.T) {
	r := New("cluster", nil)
	file := record(t, r, 1<<20)
	respHeader := http.Header{awsjson.AccountHeader: {"111122223333"}}
	r.End(begin(r, "a", "CreateAlias", "AKIAALICE", "us-east-1", []byte(`{}`)), respond(200, respHeader, nil), "")
	r.End(begin(r, "a", "DeleteAlias", "AKIAALICE", "us-east-1", []byte(`{}`)), respond(0, http.Header{}, nil), "")
	r.End(begin(r, "a", "CreateAlias", "test", "us-east-1", []byte(`{}`)), respond(200, http.Header{awsjson.AccountHeader: {"000000000000"}}, nil), "")
	r.apply(config{})
	h := recorded(t, file)
	accounts := []string{h.Entries[0].Account, h.Entries[1].Account, h.Entries[2].Account}
	if diff := cmp.Diff([]string{"111122223333", "111122223333", ""}, accounts); diff != "" {
		t.Errorf("recorded accounts (-want +got):\n%s", diff)
	}
}

// The checkers consider every account for an unacknowledged write only if it is recorded without one.
func TestRecorderLeavesUnknownAccountEmpty(t *testing.T) {
	for accessKey, want := range map[string]string{"AKIAALICE": "", "111122223333": "111122223333"} {
		r := New("cluster", nil)
		file := record(t, r, 1<<20)
		pending := begin(r, "a", "DisableKey", accessKey, "us-east-1", []byte(`{}`))
		r.End(pending, forward.Response{}, "")
		r.apply(config{})
		if got := recorded(t, file).Entries[0].Account; got != want {
			t.Errorf("access key %s: recorded the account %q, want %q", accessKey, got, want)
		}
	}
}

// FuzzParseConfig checks that every accepted record.json has an absolute path and a positive
// size.
func FuzzParseConfig(f *testing.F) {
	f.Add([]byte(`{"format":1,"file":"/tmp/run.jsonl","maxBytes":100}`))
	f.Add([]byte(`{"format":2}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := parseConfig(b)
		if (err == nil) != (filepath.IsAbs(o.File) && o.MaxBytes > 0 && o.Format == configFormat) {
			t.Errorf("parseConfig = %+v, %v; want either a valid configuration or an error", o, err)
		}
	})
}
