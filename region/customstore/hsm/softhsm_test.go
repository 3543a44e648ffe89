//go:build softhsm

package hsm

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// TestKeysStayInTheToken checks that SoftHSM does not export keys and that no key files are
// written.
func TestKeysStayInTheToken(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "hsm")
	c, err := Create(dir, "us-east-1", "", "kmsuser-1", 2)
	if err != nil {
		t.Fatal(err)
	}
	m := Open(dir, keymanager.Settings{Region: "us-east-1", Cluster: c.ID, Password: "kmsuser-1"})
	defer m.Close()
	id, err := m.NewKey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Key(t.Context(), keymanager.Use{Key: id}); err != nil {
		t.Error(err)
	}
	token, ok := m.token.(*softHSM)
	if !ok {
		t.Fatalf("the key is in a %T", m.token)
	}
	err = token.with(id, func(s pkcs11.SessionHandle, key pkcs11.ObjectHandle) error {
		_, err := token.GetAttributeValue(s, key, []*pkcs11.Attribute{pkcs11.NewAttribute(pkcs11.CKA_VALUE, nil)})
		return err
	})
	if !errors.Is(err, pkcs11.Error(pkcs11.CKR_ATTRIBUTE_SENSITIVE)) {
		t.Errorf("asked for its bytes, the token said %v", err)
	}
	if files, err := filepath.Glob(filepath.Join(dir, "token", "*", "*.key")); err != nil || len(files) > 0 {
		t.Errorf("key files: %v, %v", files, err)
	}
}
