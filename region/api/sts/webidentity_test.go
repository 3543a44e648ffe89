package sts

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/api/sessions"
	"github.com/meridian-kms/meridian/region/layout"
)

// mirroredHandler serves a mirrored account with the role "pod", at Unix time 1000.
func mirroredHandler(t *testing.T, development bool) *Handler {
	const file = `
developmentKeys: %t
accounts:
  - id: "000000000000"
    mirrored: true
    users: [{name: ci, accessKeys: [{id: AKIAMIRRORED00000001, secret: mirrored-secret}]}]
    roles:
      - name: pod
        trustPolicy: {Statement: [{Effect: Allow, Principal: {Federated: "arn:aws:iam::000000000000:oidc-provider/a.test"}, Action: "sts:*"}]}
      - name: picky
        trustPolicy: {Statement: {Effect: Allow, Principal: {Federated: "*"}, Action: "sts:*", Condition: {StringLike: {"aws:UserAgent": "good*"}}}}
`
	path := filepath.Join(t.TempDir(), "identity.yaml")
	if err := os.WriteFile(path, fmt.Appendf(nil, file, development), 0o600); err != nil {
		t.Fatal(err)
	}
	key, err := keyring.OpenSessions(path+".key", "c", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	log, now := slog.New(slog.DiscardHandler), time.Unix(1000, 0)
	store, err := sessions.Open(sessions.Config{File: path, Partition: "aws", Seal: key, Random: rand.Reader, Cluster: &layout.Cluster{}, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	return New(Config{Sessions: store, Partition: "aws", RequestID: func() string { return "r-1" }, Now: func() time.Time { return now }, Logger: log})
}

// TestTestCredentialsRequireDevelopmentKeys covers the two kinds of credentials that anyone can
// obtain: web identity tokens and the access keys of a mirrored account.
func TestTestCredentialsRequireDevelopmentKeys(t *testing.T) {
	for _, tt := range []struct {
		development bool
		expires     int64
		status      int
		want        string
	}{
		{true, 2000, http.StatusOK, "<Arn>arn:aws:sts::000000000000:assumed-role/pod/s1</Arn>"},
		{true, 500, http.StatusBadRequest, "<Code>ExpiredTokenException</Code>"},
		{false, 2000, http.StatusForbidden, "only where the development access keys work"},
	} {
		h := mirroredHandler(t, tt.development)
		claims := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"iss":"https://a.test","sub":"b","aud":"c","exp":%d}`, tt.expires))
		w := post(h, "", "Action=AssumeRoleWithWebIdentity"+v+"&RoleSessionName=s1&RoleArn=arn:aws:iam::000000000000:role/pod&WebIdentityToken=e30."+claims+".c2ln")
		if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("development keys %t: response = %d %s, want %d with %q",
				tt.development, w.Code, w.Body, tt.status, tt.want)
		}
		if _, err := h.config.Sessions.Find("AKIAMIRRORED00000001", "", h.config.Now()); (err == nil) != tt.development {
			t.Errorf("%+v: mirrored access key: %v", tt, err)
		}
	}
}

func TestSessionNameClaim(t *testing.T) {
	h := mirroredHandler(t, true)
	for _, tt := range []struct{ claim, parameter, want string }{
		{`"ci"`, "", "assumed-role/pod/ci<"},
		{`"ci"`, "ci", "assumed-role/pod/ci<"},
		{`null`, "mine", "assumed-role/pod/mine<"},
		{`"ci"`, "CI", "<Code>ValidationError<"},
		{`null`, "", "<Code>ValidationError<"},
		{`"c"`, "", "<Code>InvalidIdentityToken<"},
		{`"two words"`, "ci", "<Code>InvalidIdentityToken<"},
		{`["ci"]`, "ci", "<Code>InvalidIdentityToken<"},
	} {
		claims := `{"iss":"https://a.test","sub":"b","aud":"c","exp":2000,"https://aws.amazon.com/role_session_name":` + tt.claim + "}"
		w := post(h, "", "Action=AssumeRoleWithWebIdentity"+v+"&RoleArn=arn:aws:iam::000000000000:role/pod&RoleSessionName="+tt.parameter+
			"&WebIdentityToken=e30."+base64.RawURLEncoding.EncodeToString([]byte(claims))+".c2ln")
		if !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("claim %s, parameter %q: response %s lacks %q", tt.claim, tt.parameter, w.Body, tt.want)
		}
	}
}

func TestSessionDurationClaimOnlyShortens(t *testing.T) {
	h := mirroredHandler(t, true)
	for _, tt := range []struct {
		claim, parameter string
		want             time.Duration
	}{{"900", "", 900}, {"1000", "2000", 1000}, {"2000", "1000", 1000}, {"7200", "", 3600}} {
		claims := `{"iss":"https://a.test","sub":"b","aud":"c","exp":2000,"https://aws.amazon.com/session_duration":` + tt.claim + "}"
		w := post(h, "", "Action=AssumeRoleWithWebIdentity"+v+"&RoleArn=arn:aws:iam::000000000000:role/pod&RoleSessionName=s1"+
			"&DurationSeconds="+tt.parameter+"&WebIdentityToken=e30."+base64.RawURLEncoding.EncodeToString([]byte(claims))+".c2ln")
		want := "<Expiration>" + h.config.Now().Add(tt.want*time.Second).UTC().Format("2006-01-02T15:04:05")
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("claim %s, parameter %q: response %s lacks %q", tt.claim, tt.parameter, w.Body, want)
		}
	}
}

func TestTrustPolicySeesUserAgent(t *testing.T) {
	h := mirroredHandler(t, true)
	claims := base64.RawURLEncoding.EncodeToString([]byte(`{"iss":"https://a.test","sub":"b","aud":"c","exp":2000}`))
	query := "/?Action=AssumeRoleWithWebIdentity" + v + "&RoleSessionName=s1&RoleArn=arn:aws:iam::000000000000:role/picky" +
		"&WebIdentityToken=e30." + claims + ".c2ln"
	for agent, want := range map[string]int{"good/1": http.StatusOK, "bad/1": http.StatusForbidden} {
		r, w := httptest.NewRequest(http.MethodGet, query, nil), httptest.NewRecorder()
		r.Header.Set("User-Agent", agent)
		h.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s: got %d %s, want %d", agent, w.Code, w.Body, want)
		}
	}
}
