package gateway

import (
	"bytes"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// newRequest builds a KMS request from remote address addr. The header arguments alternate names
// and values.
func newRequest(addr, operation, accessKey string, header ...string) *http.Request {
	r := &http.Request{RemoteAddr: addr, Header: http.Header{}, URL: &url.URL{Path: "/"}}
	r.Header.Set("X-Amz-Target", "TrentService."+operation)
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+accessKey+"/20260101/us-east-1/kms/aws4_request, SignedHeaders=host, Signature=0")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r
}

func record(t *testing.T, r *recorder, maxBytes int64) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "run.jsonl")
	r.apply(recordConfig{File: file, MaxBytes: maxBytes})
	if s := r.state(); s.Error != "" || s.File != file {
		t.Fatalf("recorder state = %+v, want the file %s and no error", s, file)
	}
	return file
}

func routed(r *http.Request, region string, body []byte) *exchange {
	x := newExchange(nil, r, "id", body)
	x.Region = region
	return x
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
	r := newRecorder("cluster")
	body := []byte(`{"KeyId":"k","Description":"d"}`)
	before := r.begin(routed(newRequest("a", "UpdateKeyDescription", "test"), "us-east-1", body))
	file := record(t, r, 1<<20)
	r.end(before, response{200, http.Header{}, nil}, "")
	first := r.begin(routed(newRequest("a", "DisableKey", "test", invocationHeader, "i1"), "us-east-1", body))
	r.end(first, response{500, http.Header{}, []byte(`{"__type":"KMSInternalException"}`)}, "")
	between := r.begin(routed(newRequest("b", "DescribeKey", "test", "X-Meridian-Consistency", "session"), "us-east-1", body))
	r.end(between, response{200, http.Header{}, []byte(`{}`)}, "")
	again := r.begin(routed(newRequest("b", "DisableKey", "test", invocationHeader, "i1"), "us-east-1", body))
	r.end(again, response{200, http.Header{}, nil}, "")
	open := r.begin(routed(newRequest("c", "EnableKey", "AKIAOTHER", invocationHeader, "i2"), "eu-west-1", body))
	r.apply(recordConfig{})
	r.end(open, response{200, http.Header{}, nil}, "")
	if r.state().File != "" {
		t.Errorf("still recording: %+v", r.state())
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
	r := newRecorder("cluster")
	file := record(t, r, 1<<20)
	body := []byte(`{"KeyId":"k"}`)
	writing := r.begin(routed(newRequest("a", "DisableKey", "test"), "us-east-1", body))
	reading := r.begin(routed(newRequest("b", "DescribeKey", "test"), "us-east-1", body))
	r.end(reading, response{200, http.Header{}, nil}, "")
	r.end(writing, response{200, http.Header{}, nil}, "")
	r.apply(recordConfig{})

	entries := recorded(t, file).Entries
	if got, want := entries[0].Complete, writing.call.Start-1; got != want {
		t.Errorf("after the read, the history is complete until %d, want %d", got, want)
	}
	if got, want := entries[1].Complete, entries[1].End; got != want {
		t.Errorf("after the write, the history is complete until %d, want %d", got, want)
	}
}

// TestPendingCallIsImmutable checks that end does not modify a pendingCall, which a stopping
// recording may also read.
func TestPendingCallIsImmutable(t *testing.T) {
	r := newRecorder("cluster")
	f := r.begin(routed(newRequest("a", "DescribeKey", "test"), "us-east-1", []byte(`{"KeyId":"k"}`)))
	before := *f
	r.end(f, response{200, http.Header{}, []byte(`{}`)}, "")
	if !reflect.DeepEqual(*f, before) {
		t.Errorf("end modified the pendingCall: got %+v, want %+v", *f, before)
	}
}

// TestRecorderIsBounded checks that recording stops at the size limit and reports it, and that a
// restarted gateway continues in a new file.
func TestRecorderIsBounded(t *testing.T) {
	r := newRecorder("cluster")
	file := record(t, r, 4096)
	for range 200 {
		r.end(r.begin(routed(newRequest("a", "DescribeKey", "test"), "us-east-1", []byte(`{"KeyId":"k"}`))), response{200, http.Header{}, []byte(`{}`)}, "")
	}
	s := r.state()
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
	next := newRecorder("cluster")
	next.apply(recordConfig{File: file, MaxBytes: 4096})
	if s := next.state(); s.File != file+".2" || s.Error != "" {
		t.Errorf("state of the next recorder = %+v, want the file %s.2 and no error", s, file)
	}
	next.apply(recordConfig{})
	next.apply(recordConfig{File: filepath.Join(t.TempDir(), "no", "such", "folder"), MaxBytes: 4096})
	if s := next.state(); s.Error == "" {
		t.Errorf("no error for a file in a missing directory: %+v", s)
	}
}

// TestRecorderCachesAccounts checks that a request without a response is attributed to the account
// from an earlier response for the same access key.
func TestRecorderCachesAccounts(t *testing.T) {
	r := newRecorder("cluster")
	file := record(t, r, 1<<20)
	answered := http.Header{awsjson.AccountHeader: {"111122223333"}}
	r.end(r.begin(routed(newRequest("a", "CreateAlias", "AKIAALICE"), "us-east-1", []byte(`{}`))), response{200, answered, nil}, "")
	r.end(r.begin(routed(newRequest("a", "DeleteAlias", "AKIAALICE"), "us-east-1", []byte(`{}`))), response{0, http.Header{}, nil}, "")
	r.end(r.begin(routed(newRequest("a", "CreateAlias", "test"), "us-east-1", []byte(`{}`))), response{200, http.Header{awsjson.AccountHeader: {"000000000000"}}, nil}, "")
	r.apply(recordConfig{})
	h := recorded(t, file)
	accounts := []string{h.Entries[0].Account, h.Entries[1].Account, h.Entries[2].Account}
	if diff := cmp.Diff([]string{"111122223333", "111122223333", ""}, accounts); diff != "" {
		t.Errorf("recorded accounts (-want +got):\n%s", diff)
	}
}

// The checkers consider every account for an unacknowledged write only if it is recorded without one.
func TestRecorderLeavesUnknownAccountEmpty(t *testing.T) {
	for accessKey, want := range map[string]string{"AKIAALICE": "", "111122223333": "111122223333"} {
		r := newRecorder("cluster")
		file := record(t, r, 1<<20)
		pending := r.begin(routed(newRequest("a", "DisableKey", accessKey), "us-east-1", []byte(`{}`)))
		r.end(pending, response{}, "")
		r.apply(recordConfig{})
		if got := recorded(t, file).Entries[0].Account; got != want {
			t.Errorf("access key %s: recorded the account %q, want %q", accessKey, got, want)
		}
	}
}

// FuzzParseRecordConfig checks that every accepted record.json has an absolute path and a positive
// size.
func FuzzParseRecordConfig(f *testing.F) {
	f.Add([]byte(`{"format":1,"file":"/tmp/run.jsonl","maxBytes":100}`))
	f.Add([]byte(`{"format":2}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := parseRecordConfig(b)
		if (err == nil) != (filepath.IsAbs(o.File) && o.MaxBytes > 0 && o.Format == recordConfigFormat) {
			t.Errorf("parseRecordConfig = %+v, %v; want either a valid configuration or an error", o, err)
		}
	})
}
