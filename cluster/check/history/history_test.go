package history

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/smithy-go/middleware"
	"github.com/google/go-cmp/cmp"
)

// newTestClient returns a recording SDK client connected to a test server with the handler do.
func newTestClient(t *testing.T, r *Recorder, c Client, do http.HandlerFunc) *kms.Client {
	server := httptest.NewServer(do)
	t.Cleanup(server.Close)
	return kms.New(kms.Options{
		Region: c.Region, BaseEndpoint: &server.URL, RetryMaxAttempts: 1,
		Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
		APIOptions:  []func(*middleware.Stack) error{r.Middleware(c)},
	})
}

// TestRecordedCalls checks that the SDK middleware records responses and errors without leaking
// plaintexts or ciphertexts.
func TestRecordedCalls(t *testing.T) {
	var file bytes.Buffer
	r, err := NewRecorder(&file, Header{Seed: 7})
	if err != nil {
		t.Fatal(err)
	}
	var sessions, levels []string
	client := newTestClient(t, r, Client{Name: "c1", Region: "us-east-1", Level: "session"}, func(w http.ResponseWriter, req *http.Request) {
		sessions, levels = append(sessions, req.Header.Get("X-Meridian-Session")), append(levels, req.Header.Get("X-Meridian-Consistency"))
		w.Header().Set("X-Meridian-Node", "us-east-1/2")
		w.Header().Set("X-Meridian-Session", "us-east-1.1.41")
		switch req.Header.Get("X-Amz-Target") {
		case "TrentService.Encrypt":
			_, _ = w.Write([]byte(`{"CiphertextBlob":"c2VjcmV0LWNpcGhlcg==","KeyId":"arn:aws:kms:us-east-1:000000000000:key/k1"}`))
		case "TrentService.DescribeKey":
			_, _ = w.Write([]byte(`{"KeyMetadata":{"KeyId":"mrk-1","KeyState":"Enabled","MultiRegion":true,"CreationDate":1.5,"MultiRegionConfiguration":{"PrimaryKey":{"Region":"eu-west-1"},"ReplicaKeys":[{"Region":"us-west-2"},{"Region":"us-east-1"}]}}}`))
		case "TrentService.EnableKey":
			w.WriteHeader(http.StatusInternalServerError)
			_, _ = w.Write([]byte(`{"__type":"KMSInternalException","message":"m"}`))
		default:
			w.WriteHeader(http.StatusBadRequest)
			_, _ = w.Write([]byte(`{"__type":"DisabledException","message":"m"}`))
		}
	})
	ctx := t.Context()
	_, errs := client.Encrypt(ctx, &kms.EncryptInput{KeyId: aws.String("alias/x"), Plaintext: []byte("secret-plain")})
	_, err = client.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: aws.String("arn:aws:kms:us-east-1:0:key/mrk-1")})
	if errs = errors.Join(errs, err); errs != nil {
		t.Fatal(errs)
	}
	_, enabled := client.EnableKey(ctx, &kms.EnableKeyInput{KeyId: aws.String("k1")})
	_, disabled := client.DisableKey(ctx, &kms.DisableKeyInput{KeyId: aws.String("k1")})
	if enabled == nil || disabled == nil {
		t.Fatal("API errors were not returned to the caller")
	}
	r.Mark(Quiet)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{"secret", "c2VjcmV0"} {
		if strings.Contains(file.String(), secret) {
			t.Errorf("%q is in the history:\n%s", secret, file.String())
		}
	}
	h, err := Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	if h.Header.Seed != 7 {
		t.Fatalf("Seed = %v, want 7", h.Header.Seed)
	}
	if len(h.Entries) != 4 {
		t.Fatalf("entries = %+v, want exactly 4", h.Entries)
	}
	if len(h.Marks) != 1 {
		t.Fatalf("marks = %+v, want exactly 1", h.Marks)
	}
	if h.Marks[0].At < h.Entries[3].End {
		t.Fatalf("the mark is at %d, before the last request ended at %d", h.Marks[0].At, h.Entries[3].End)
	}
	e := h.Entries
	if e[0].Request.Alias != "alias/x" {
		t.Errorf("Encrypt: alias = %q, want alias/x", e[0].Request.Alias)
	}
	if e[0].Request.Plain == "" {
		t.Error("Encrypt: the plaintext's hash is missing")
	}
	if e[0].Response.Blob == "" {
		t.Error("Encrypt: the ciphertext's hash is missing")
	}
	if e[0].Response.Key != "k1" {
		t.Errorf("Encrypt: key = %q, want k1", e[0].Response.Key)
	}
	if e[0].Node != "us-east-1/2" {
		t.Errorf("Encrypt: node = %q, want us-east-1/2", e[0].Node)
	}
	if e[1].Request.Key != "mrk-1" {
		t.Errorf("DescribeKey: key = %q, want mrk-1", e[1].Request.Key)
	}
	if e[1].Response.Primary != "eu-west-1" {
		t.Errorf("DescribeKey: primary = %q, want eu-west-1", e[1].Response.Primary)
	}
	if diff := cmp.Diff([]string{"us-east-1", "us-west-2"}, e[1].Response.Replicas); diff != "" {
		t.Errorf("DescribeKey: replicas (-want +got):\n%s", diff)
	}
	if e[1].Response.State != "Enabled" {
		t.Errorf("DescribeKey: state = %q, want Enabled", e[1].Response.State)
	}
	if e[2].Outcome != Unknown {
		t.Errorf("third request: outcome = %v, want %v", e[2].Outcome, Unknown)
	}
	if e[3].Outcome != Rejected {
		t.Errorf("fourth request: outcome = %v, want %v", e[3].Outcome, Rejected)
	}
	if e[3].Code != "DisabledException" {
		t.Errorf("fourth request: error = %q, want %q", e[3].Code, "DisabledException")
	}
	if e[3].Session != "us-east-1.1.41" {
		t.Errorf("fourth request: session token = %q, want us-east-1.1.41", e[3].Session)
	}
	if e[0].SentToken != "" || e[1].SentToken != "us-east-1.1.41" {
		t.Errorf("tokens sent %q, %q", e[0].SentToken, e[1].SentToken)
	}
	if strings.Join(levels, " ") != "session session session session" || strings.Join(sessions[:2], " ") != " us-east-1.1.41" {
		t.Errorf("levels %q, sessions %q", levels, sessions)
	}
}

// Only clients at the session consistency level send session tokens, so entries at other levels
// must not record one.
func TestTokenOnlyAtSessionLevel(t *testing.T) {
	for _, level := range []string{"", "eventual", "bounded=2000", "strong"} {
		var file bytes.Buffer
		r, err := NewRecorder(&file, Header{})
		if err != nil {
			t.Fatal(err)
		}
		var sent []string
		client := newTestClient(t, r, Client{Name: "c", Region: "us-east-1", Level: level}, func(w http.ResponseWriter, req *http.Request) {
			sent = append(sent, req.Header.Get("X-Meridian-Session"))
			w.Header().Set("X-Meridian-Session", "us-east-1.1.41")
			_, _ = w.Write([]byte(`{"KeyMetadata":{"KeyId":"k"}}`))
		})
		for range 2 {
			if _, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: aws.String("k")}); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		h, err := Read(&file)
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range h.Entries {
			if e.SentToken != "" || sent[i] != "" {
				t.Errorf("level %q: call %d recorded token %q and sent %q, want none", level, i, e.SentToken, sent[i])
			}
		}
	}
}

// recordedToken returns the session token that Observe records for a request that sent token.
func recordedToken(t *testing.T, token string) string {
	t.Helper()
	var file bytes.Buffer
	r, err := NewRecorder(&file, Header{})
	if err != nil {
		t.Fatal(err)
	}
	r.Observe(Exchange{Client: "c", Region: "us-east-1", Operation: "DescribeKey", Status: 200, RequestHeader: http.Header{"X-Meridian-Session": {token}}, ResponseBody: []byte(`{}`)})
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	h, err := Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	return h.Entries[0].SentToken
}

// TestBlobCoversContext checks that a Decrypt request matches the request that produced its
// ciphertext only if their encryption contexts are equal. Otherwise KMS must reject the ciphertext,
// which a checker would report as a violation.
func TestBlobCoversContext(t *testing.T) {
	for _, c := range []struct {
		operation, produced, decrypted string
		match                          bool
	}{
		{"Encrypt", `{}`, `{}`, true},
		{"Encrypt", `{"EncryptionContext":{}}`, `null`, true},
		{"Encrypt", `{"EncryptionContext":{"a":"1","b":"2"}}`, `{"b":"2","a":"1"}`, true},
		{"Encrypt", `{"EncryptionContext":{"a":"1"}}`, `null`, false},
		{"GenerateDataKey", `{"EncryptionContext":{"a":"1"}}`, `{"a":"2"}`, false},
		{"ReEncrypt", `{"DestinationEncryptionContext":{"a":"1"}}`, `{"a":"1"}`, true},
		{"ReEncrypt", `{"SourceEncryptionContext":{"a":"1"}}`, `{"a":"1"}`, false},
	} {
		var file bytes.Buffer
		r, err := NewRecorder(&file, Header{})
		if err != nil {
			t.Fatal(err)
		}
		r.Observe(Exchange{
			Client: "c", Region: "us-east-1", Operation: c.operation, RequestBody: []byte(c.produced),
			Status: http.StatusOK, ResponseBody: []byte(`{"CiphertextBlob":"YQ=="}`),
		})
		r.Observe(Exchange{
			Client: "c", Region: "us-east-1", Operation: "Decrypt",
			RequestBody: []byte(`{"CiphertextBlob":"YQ==","EncryptionContext":` + c.decrypted + `}`),
		})
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		h, err := Read(&file)
		if err != nil {
			t.Fatal(err)
		}
		if match := h.Entries[0].Response.Blob == h.Entries[1].Request.Blob; match != c.match {
			t.Errorf("%s %s, then Decrypt with %s: match is %t", c.operation, c.produced, c.decrypted, match)
		}
	}
}

// TestObservedCalls checks the session tokens and outcomes that Observe records for proxied
// requests.
func TestObservedCalls(t *testing.T) {
	var file bytes.Buffer
	r, err := NewRecorder(&file, Header{})
	if err != nil {
		t.Fatal(err)
	}
	request := Exchange{Client: "c", Region: "us-east-1", Operation: "UpdateKeyDescription", RequestHeader: http.Header{}, RequestBody: []byte(`{"KeyId":"k","Description":"d"}`)}
	token := map[string]string{"": "", "us-east-1.1.42": "us-east-1.1.42", "nonsense": "", strings.Repeat("a", 5000) + ".1": ""}
	for sent, want := range token {
		if got := recordedToken(t, sent); got != want {
			t.Errorf("token %.20q was recorded as %.20q", sent, got)
		}
	}
	for _, c := range []struct {
		status   int
		response string
		want     Outcome
	}{
		{200, `{}`, OK},
		{400, `{"__type":"NotFoundException"}`, Rejected},
		{400, `{"__type":"ThrottlingException"}`, Unknown}, // an earlier attempt may have succeeded
		{500, `{"__type":"KMSInternalException"}`, Unknown},
		{0, ``, Unknown},
	} {
		request.Status, request.ResponseBody, request.ResponseHeader = c.status, []byte(c.response), http.Header{}
		r.Observe(request)
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		h, err := Read(bytes.NewReader(file.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		e := h.Entries[len(h.Entries)-1]
		if e.Outcome != c.want {
			t.Errorf("response %d %s: outcome = %v, want %v", c.status, c.response, e.Outcome, c.want)
		}
		if e.Request.Description != "d" {
			t.Errorf("response %d %s: recorded description = %q, want d", c.status, c.response, e.Request.Description)
		}
	}
}

func TestReadErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "empty",
		"hello":                             "line 1",
		`{"history":2}`:                     "format 2",
		"{\"history\":1}\n{}":               "line 2 of the history: the line is neither a call nor a mark",
		"{\"history\":1}\n\n{\"op\":\"x\"}": `line 3 of the history: the call has no "client"`,
		"{\"history\":1}\n{\"mark\":\"m\",\"op\":\"x\"}":                                                             "mixes call and mark",
		"{\"history\":1}\n{\"op\":\"x\",\"client\":\"c\",\"region\":\"r\",\"start\":2,\"end\":1,\"outcome\":\"ok\"}": "from 2 to 1",
	} {
		if _, err := Read(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// FuzzRead checks that Read never panics and that accepted entries can be recorded and read again.
func FuzzRead(f *testing.F) {
	f.Add([]byte("{\"history\":1}\n{\"client\":\"a\",\"region\":\"r\",\"op\":\"DescribeKey\",\"start\":1,\"end\":2,\"outcome\":\"ok\"}\n{\"mark\":\"quiet\",\"at\":3}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		h, err := Read(bytes.NewReader(text))
		if err != nil {
			return
		}
		var file bytes.Buffer
		r, err := NewRecorder(&file, h.Header)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range h.Entries {
			_ = e.String()
			r.Add(e)
		}
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		again, err := Read(&file)
		if err != nil || len(again.Entries) != len(h.Entries) {
			t.Fatalf("%d entries became %d: %v", len(h.Entries), len(again.Entries), err)
		}
	})
}

func TestRecorderListsUsedKeys(t *testing.T) {
	r, err := NewRecorder(new(bytes.Buffer), Header{})
	if err != nil {
		t.Fatal(err)
	}
	var used, rejected, keyless Entry
	used.Outcome, used.Request.Key = OK, "used"
	rejected.Outcome, rejected.Request.Key = Rejected, "rejected"
	keyless.Outcome = OK
	for _, e := range []Entry{used, rejected, keyless} {
		r.Add(e)
	}
	if keys := r.Keys(); len(keys) != 1 || keys[0] != (Key{DefaultAccount, "used"}) {
		t.Errorf("got %v, want only the key that was used", keys)
	}
}

func TestSessionFollowsARecoveredRegion(t *testing.T) {
	var s session
	for _, step := range []struct{ received, want string }{
		{"us-east-1.1.200", "us-east-1.1.200"},
		{"us-east-1.1.199", "us-east-1.1.200"},
		{"", "us-east-1.1.200"},
		{"us-east-1.2.5", "us-east-1.2.5"}, // the Region ignores tokens of its former life
		{"us-east-1.2.6", "us-east-1.2.6"},
	} {
		s.observe(step.received)
		if got := s.newest(); got != step.want {
			t.Errorf("after %q, the token is %q, want %q", step.received, got, step.want)
		}
	}
}
