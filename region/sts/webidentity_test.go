package sts

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/sessions"
)

// TestTestCredentialsRequireDevelopmentKeys covers the two kinds of credentials that anyone can
// obtain: web identity tokens and the access keys of a mirrored account.
func TestTestCredentialsRequireDevelopmentKeys(t *testing.T) {
	const file = `
developmentKeys: %t
accounts:
  - id: "000000000000"
    mirrored: true
    users: [{name: ci, accessKeys: [{id: AKIAMIRRORED00000001, secret: mirrored-secret}]}]
    roles:
      - name: pod
        trustPolicy: {Statement: [{Effect: Allow, Principal: {Federated: "arn:aws:iam::000000000000:oidc-provider/a.test"}, Action: "sts:*"}]}
`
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
		path := filepath.Join(t.TempDir(), "identity.yaml")
		if err := os.WriteFile(path, fmt.Appendf(nil, file, tt.development), 0o600); err != nil {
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
		h := New(Config{Sessions: store, Partition: "aws", RequestID: func() string { return "r-1" }, Now: func() time.Time { return now }, Logger: log})
		claims := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"iss":"https://a.test","sub":"b","aud":"c","exp":%d}`, tt.expires))
		w := post(h, "", "Action=AssumeRoleWithWebIdentity"+v+"&RoleSessionName=s1&RoleArn=arn:aws:iam::000000000000:role/pod&WebIdentityToken=e30."+claims+".c2ln")
		if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%+v: got %d %s", tt, w.Code, w.Body)
		}
		if _, err := store.Find("AKIAMIRRORED00000001", "", now); (err == nil) != tt.development {
			t.Errorf("%+v: mirrored access key: %v", tt, err)
		}
	}
}
