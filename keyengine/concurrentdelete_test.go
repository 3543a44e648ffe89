package keyengine_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// racingReader simulates a deletion between two reads: Scan still returns the rows under the prefix
// gone, but Get does not find them.
type racingReader struct {
	rows.Reader
	gone []byte
}

func (r racingReader) Get(key []byte) ([]byte, bool) {
	if bytes.HasPrefix(key, r.gone) {
		return nil, false
	}
	return r.Reader.Get(key)
}

// TestConcurrentDeletionDuringRequest checks that a grant or key deleted in the middle of a request
// is treated as if it had been deleted before the request.
func TestConcurrentDeletionDuringRequest(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/g","Operations":["Encrypt"]}`)
	grantee := w.caller(t, policy.User, "user/g", account, &kmsapi.EncryptRequest{})
	use := func(gone string) error {
		_, err := keyengine.NewView(racingReader{s.rows, []byte(gone)}, s.place).Use(grantee, "Encrypt", w.names["$k1"])
		return err
	}
	if err := use("-"); err != nil {
		t.Fatalf("nothing ended: %v", err)
	}
	if err := use(fmt.Sprintf("g/%s/", account)); codeOf(err) != kmsapi.AccessDeniedException {
		t.Errorf("the grant ended: %v", err)
	}
	if err := use("k/"); codeOf(err) != kmsapi.NotFoundException {
		t.Errorf("the key ended: %v", err)
	}
}
