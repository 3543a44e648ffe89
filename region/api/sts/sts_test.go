package sts

import (
	"crypto/rand"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sessions"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
)

// fixedVerifier authenticates every request as the same caller.
type fixedVerifier struct{ caller *identity.Caller }

func (v fixedVerifier) Verify(*http.Request, []byte) (sigv4.Signed, *kmsapi.Error) {
	return sigv4.Signed{Caller: v.caller.Principal(), Identity: v.caller, Region: "us-east-1"}, nil
}

func handler(t testing.TB) *Handler {
	t.Helper()
	key, err := keyring.OpenSessions(filepath.Join(t.TempDir(), "session.key"), "c", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	store, err := sessions.Open(sessions.Config{
		File: "../../../keyengine/identity/testdata/identity.yaml", Partition: "aws", Seal: key, Random: rand.Reader, Cluster: &layout.Cluster{}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	known, err := store.Find("AKIAALICE00000000001", "", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{
		Verifier: fixedVerifier{known.Caller}, Sessions: store, Partition: "aws", Region: "us-east-1",
		RequestID: func() string { return "r-1" }, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
	})
}

// post sends a form to h and returns the recorded response.
func post(h *Handler, query, form string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", "/", strings.NewReader(form))
	r.URL.RawQuery = query
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

const (
	v      = "&Version=2011-06-15"
	assume = "Action=AssumeRole" + v + "&RoleSessionName=s1&RoleArn=arn%3Aaws%3Aiam%3A%3A111122223333%3Arole%2F"
)

func TestResponses(t *testing.T) {
	h := handler(t)
	for _, tt := range []struct {
		name, query, form string
		status            int
		want              string
	}{
		{"caller identity", "", "Action=GetCallerIdentity" + v, 200, "<GetCallerIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><GetCallerIdentityResult><Arn>arn:aws:iam::111122223333:user/staff/alice</Arn>"},
		{"caller identity, presigned", "Action=GetCallerIdentity" + v + "&X-Amz-Signature=00", "", 200, "<Account>111122223333</Account></GetCallerIdentityResult><ResponseMetadata><RequestId>r-1</RequestId></ResponseMetadata></GetCallerIdentityResponse>"},
		{"a session", "", "Action=GetSessionToken" + v, 200, "<GetSessionTokenResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\"><GetSessionTokenResult><Credentials><AccessKeyId>ASIA"},
		{"a role", "", assume + "auditor", 200, "<AssumedRoleUser><Arn>arn:aws:sts::111122223333:assumed-role/auditor/s1</Arn><AssumedRoleId>AROA"},
		{"a role with tags", "", assume + "tagger&Tags.member.1.Key=a&Tags.member.1.Value=b&TransitiveTagKeys.member.1=a&SourceIdentity=alice", 200, "<SourceIdentity>alice</SourceIdentity>"},
		{"a role with an empty list", "", assume + "auditor&Tags=", 200, "</Credentials><SessionTokenUtilization>"},
		{"a token size over the limit", "", assume + "auditor&MinimumSessionTokenSize=4097", 400, "between 0 and 4096"},
		{"a negative token size", "", assume + "auditor&MinimumSessionTokenSize=-1", 400, "between 0 and 4096"},
		{"a tag without a value", "", assume + "tagger&Tags.member.1.Key=a", 400, "<Code>ValidationError</Code>"},
		{"a misspelt session policy", "", assume + "auditor&Polici=%7B%7D", 400, "<Code>MalformedInput</Code><Message>Unexpected parameter: Polici</Message>"},
		{"a list with a gap", "", assume + "auditor&PolicyArns.member.2.arn=x", 400, "Unexpected parameter: PolicyArns.member.2.arn"},
		{"a second factor", "", "Action=GetSessionToken" + v + "&SerialNumber=x&TokenCode=123456", 403, "<Code>AccessDenied</Code>"},
		{"a short session", "", "Action=GetSessionToken" + v + "&DurationSeconds=1", 400, "<Code>ValidationError</Code>"},
		{"non-numeric duration", "", "Action=GetSessionToken" + v + "&DurationSeconds=long", 400, "<Code>ValidationError</Code>"},
		{"a parameter twice", "Action=GetCallerIdentity", "Action=GetCallerIdentity" + v, 400, "<Code>MalformedInput</Code>"},
		{"no form", "", "%zz", 400, "<Code>MalformedInput</Code>"},
		{"many parameters", "", strings.Repeat("a=1&", maxParameters+1), 400, "<Code>MalformedInput</Code>"},
		{"a long body", "", strings.Repeat("a", maxBody+1), 413, "<Code>RequestEntityTooLargeException</Code>"},
		{"another version", "", "Action=GetCallerIdentity&Version=2010-01-01", 400, "<Code>NoSuchVersion</Code>"},
		{"another action", "", "Action=Get%3CCaller%3E" + v, 400, "<Type>Sender</Type><Code>InvalidAction</Code><Message>Could not find operation Get&lt;Caller&gt;"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := post(h, tt.query, tt.form)
			if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
				t.Errorf("%d %s\nwant %d %s", w.Code, w.Body, tt.status, tt.want)
			}
			if w.Header().Get("X-Amzn-Requestid") != "r-1" || w.Header().Get("Content-Type") != "text/xml" {
				t.Errorf("headers: %v", w.Header())
			}
		})
	}
}

func TestMinimumSessionTokenSize(t *testing.T) {
	h := handler(t)
	for _, form := range []string{"Action=GetSessionToken" + v, assume + "auditor"} {
		for _, size := range []int{0, 1, 1000, 1001, 1002, 1003, 4096} {
			w := post(h, "", fmt.Sprint(form, "&MinimumSessionTokenSize=", size))
			var out struct {
				ResponseMetadata struct{}
				Result           struct {
					Credentials      credentials
					SessionTokenSize int
				} `xml:",any"`
			}
			if err := xml.Unmarshal(w.Body.Bytes(), &out); err != nil {
				t.Fatal(err)
			}
			c := out.Result.Credentials
			if n := len(c.SessionToken); n < size || n > max(size+16, 500) || n != out.Result.SessionTokenSize {
				t.Errorf("for at least %d bytes, got %d: %s", size, n, w.Body)
			}
			if _, err := h.config.Sessions.Find(c.AccessKeyID, c.SessionToken, time.Now()); err != nil {
				t.Errorf("a token of at least %d bytes: %v", size, err)
			}
		}
	}
}

func TestMatches(t *testing.T) {
	for _, tt := range []struct {
		name, query, authorization, target, contentType string
		want                                            bool
	}{
		{"signed for it", "", "AWS4-HMAC-SHA256 Credential=a/d/us-east-1/sts/aws4_request, SignedHeaders=host", "", "", true},
		{"signed for the key service", "Action=x", "AWS4-HMAC-SHA256 Credential=a/d/us-east-1/kms/aws4_request, SignedHeaders=host", "", "application/x-www-form-urlencoded", false},
		{"signed in the query", "X-Amz-Credential=a%2Fd%2Fus-east-1%2Fsts%2Faws4_request", "", "", "", true},
		{"a form that nobody signed", "", "", "", "application/x-www-form-urlencoded", true},
		{"a call of the key service that nobody signed", "", "", "TrentService.ListKeys", "application/x-amz-json-1.1", false},
	} {
		r := httptest.NewRequest("POST", "/?"+tt.query, nil)
		for name, value := range map[string]string{"Authorization": tt.authorization, "X-Amz-Target": tt.target, "Content-Type": tt.contentType} {
			if value != "" {
				r.Header.Set(name, value)
			}
		}
		if got := Matches(r); got != tt.want {
			t.Errorf("%s: Matches = %t, want %t", tt.name, got, tt.want)
		}
	}
}

// FuzzRequests checks that every request gets a bounded STS XML response and never a 5xx status.
func FuzzRequests(f *testing.F) {
	h := handler(f)
	f.Add("", "Action=GetCallerIdentity"+v)
	f.Add("Action=GetSessionToken"+v, "DurationSeconds=900")
	f.Add("", assume+"auditor&Policy=%7B%7D&PolicyArns.member.1.arn=x&Tags.member.1.Key=a&Tags.member.1.Value=b")
	f.Add("X-Amz-Signature=1", "a=b&a=c;;&%")
	f.Fuzz(func(t *testing.T, query, form string) {
		w := post(h, query, form)
		var any struct{ XMLName xml.Name }
		if err := xml.Unmarshal(w.Body.Bytes(), &any); err != nil {
			t.Fatalf("%v: %q", err, w.Body)
		}
		if (any.XMLName.Local == "ErrorResponse") != (w.Code >= 400) {
			t.Errorf("status %d contradicts the body %s", w.Code, w.Body)
		}
		if w.Code >= 500 {
			t.Errorf("got the server error %d %s", w.Code, w.Body)
		}
		if any.XMLName.Space != namespace {
			t.Errorf("XML namespace = %q, want %q", any.XMLName.Space, namespace)
		}
		if w.Body.Len() > 64<<10 {
			t.Errorf("response of %d bytes is too large", w.Body.Len())
		}
	})
}

func TestJSONResponses(t *testing.T) {
	h := handler(t)
	h.config.Now = func() time.Time { return time.Unix(2_000_000_000, 0) }
	const identity = "Action=GetCallerIdentity" + v
	for _, tt := range []struct{ accept, form, want string }{
		{"application/json", identity, `{"GetCallerIdentityResponse":{"GetCallerIdentityResult":{"Arn":"arn:aws:iam::111122223333:user/staff/alice","UserId":"AIDA`},
		{"Application/JSON; charset=utf-8, */*", identity, `"Account":"111122223333"},"ResponseMetadata":{"RequestId":"r-1"}}}`},
		{"application/json", "Action=GetSessionToken" + v, `{"GetSessionTokenResult":{"Credentials":{"AccessKeyId":"ASIA`},
		{"application/json", assume + "auditor", `{"AssumedRoleUser":{"Arn":"arn:aws:sts::111122223333:assumed-role/auditor/s1","AssumedRoleId":"AROA`},
		{"application/json", assume + "auditor", `"Expiration":2000003600}`},
		{"application/json", assume + "auditor&Polici=1", `{"Error":{"Type":"Sender","Code":"MalformedInput","Message":"Unexpected parameter: Polici"},"RequestId":"r-1"}`},
		{"*/*", assume + "auditor", "<Expiration>2033-05-18T04:33:20Z</Expiration></Credentials>"},
		{"text/xml, application/json", identity, "<GetCallerIdentityResult>"},
	} {
		r := httptest.NewRequest("POST", "/", strings.NewReader(tt.form))
		r.Header.Set("Accept", tt.accept)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		isJSON := w.Header().Get("Content-Type") == "application/json"
		if !strings.Contains(w.Body.String(), tt.want) || isJSON != json.Valid(w.Body.Bytes()) {
			t.Errorf("%s, %s: got %v %s\nwant %s", tt.accept, tt.form, w.Header(), w.Body, tt.want)
		}
	}
}

func TestRootSessionIsShortenedToAnHour(t *testing.T) {
	h := handler(t)
	root, err := h.config.Sessions.Find("AKIAROOT000000000001", "", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	h.config.Verifier = fixedVerifier{root.Caller}
	h.config.Now = func() time.Time { return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) }
	for _, action := range []string{"Action=GetSessionToken", "Action=GetFederationToken&Name=bob"} {
		for seconds, want := range map[string]string{
			"":       "<Expiration>2030-01-01T01:00:00Z",
			"900":    "<Expiration>2030-01-01T00:15:00Z",
			"129600": "<Expiration>2030-01-01T01:00:00Z",
			"129601": "<Code>ValidationError",
		} {
			w := post(h, "", action+v+"&DurationSeconds="+seconds)
			if !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s for %q seconds: got %s, want %s", action, seconds, w.Body, want)
			}
		}
	}
}
