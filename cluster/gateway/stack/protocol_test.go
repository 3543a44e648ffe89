package stack

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

func TestService(t *testing.T) {
	const credential = "X-Amz-Credential=test/20260101/us-east-1/sqs/aws4_request"
	for _, tt := range []struct{ query, target, authorization, want string }{
		{target: "TrentService.ListKeys", want: "kms"},
		{target: "AWSCognitoIdentityService.GetId", want: "AWSCognitoIdentityService"},
		{target: "Other.Get", authorization: "Bearer token"}, // a node reports the malformed signature
		{query: credential, want: "sqs"},
		{query: "AWSAccessKeyId=test", want: "s3"},
		{authorization: "AWS test:signature", want: "s3"},
		{},
	} {
		r := httptest.NewRequest(http.MethodGet, "/?"+tt.query, nil)
		r.Header.Set("X-Amz-Target", tt.target)
		r.Header.Set("Authorization", tt.authorization)
		if got := Service(r); got != tt.want {
			t.Errorf("%+v: Service = %q, want %q", tt, got, tt.want)
		}
	}
}

func TestRejectQueryInURL(t *testing.T) {
	w := httptest.NewRecorder()
	Reject(w, sign(httptest.NewRequest(http.MethodGet, "/?Action=ListTopics", nil), "sns"))
	if !strings.HasPrefix(w.Body.String(), "<ErrorResponse>") {
		t.Errorf("got %s, want an error of the query protocol", w.Body)
	}
}

// TestFailedUploadIsRead checks that a client can finish its upload and see the error, but is not asked
// for a body that it has offered with Expect.
func TestFailedUploadIsRead(t *testing.T) {
	noMoto := NewMotoProxy(filepath.Join(t.TempDir(), "missing"), &fixture{}, slog.New(slog.DiscardHandler))
	noMoto.SetKMS(new(fakeKMS))
	defer noMoto.Close()
	for name, handler := range map[string]http.Handler{
		"no backend":       http.HandlerFunc(Reject),
		"moto is missing":  noMoto,
		"failed key check": newScripted(t, map[string]string{"GET /b?encryption=": "crash"}).proxy,
	} {
		for expect, wantUnread := range map[string]int{"": 0, "100-continue": len("data")} {
			body, w := strings.NewReader("data"), httptest.NewRecorder()
			r := sign(httptest.NewRequest(http.MethodPut, "http://localhost/b/o", body), "s3")
			r.Header.Set("Expect", expect)
			handler.ServeHTTP(w, r)
			if w.Code < http.StatusBadRequest || body.Len() != wantUnread {
				t.Errorf("%s, Expect %q: status %d with %d bytes unread", name, expect, w.Code, body.Len())
			}
		}
	}
}

func TestForwardedRequest(t *testing.T) {
	f, w := newFixture(t), httptest.NewRecorder()
	f.other = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RequestURI, r.Header["Expect"]) }
	const target = "/b?prefix=a;b&z=%zz" // parameters that net/url would drop
	r := sign(httptest.NewRequest(http.MethodPut, target, strings.NewReader("data")), "s3")
	r.Header.Set("Expect", "100-continue")
	f.proxy().ServeHTTP(w, r)
	if want := target + "[]"; w.Body.String() != want {
		t.Errorf("the backend got %s, want %s", w.Body, want)
	}
}

func TestLargeControlRequestIsRejected(t *testing.T) {
	s := newScripted(t, map[string]string{"PutParameter": "{}"})
	w := s.send("ssm PutParameter " + strings.Repeat(" ", maxControlBody+1))
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "larger than") || s.seen != nil {
		t.Errorf("got %d %s; the backend got %q", w.Code, w.Body, s.seen)
	}
}
