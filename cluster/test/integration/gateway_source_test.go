package integration_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// aws:SourceIp is the client's address, not the gateway's.
func TestPoliciesSeeClientAddress(t *testing.T) {
	const policy = `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "kms:*", "Resource": "*"},
		{"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "kms:DisableKey", "Resource": "*",
			"Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.1"}}}]}`
	synctest.Test(t, func(t *testing.T) {
		f := newStaleFixture(t, operate.Options{Nodes: 3}, nil)
		key := f.send(staleReq("CreateKey", `{"Policy":%q}`, policy)).field("KeyId")
		body := []byte(`{"KeyId":"` + key + `"}`)
		for source, wantDenied := range map[string]bool{"192.0.2.1:1234": true, "192.0.2.2:1234": false} {
			r, err := awsjson.NewRequest(t.Context(), f.addr, "DisableKey", body)
			kmstest.OK(t, err)
			signer := &sigv4.Signer{AccessKeyID: "test", Secret: "test", Region: staleEast, Service: "kms"}
			r.Header.Set("X-Amz-Nonce", source)
			signer.Sign(r, body, time.Now())
			r.RemoteAddr = source
			r.Body = io.NopCloser(bytes.NewReader(body))
			w := httptest.NewRecorder()
			f.gateway.Handler("").ServeHTTP(w, r)
			denied := bytes.Contains(w.Body.Bytes(), []byte("AccessDeniedException"))
			if denied != wantDenied || !denied && w.Code != http.StatusOK {
				t.Errorf("from %s: %d %s", source, w.Code, w.Body)
			}
		}
	})
}
