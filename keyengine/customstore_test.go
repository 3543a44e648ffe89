package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// The stores of the highest account IDs are the last rows before the indexes that share their prefix.
func TestCustomStoresOfEveryAccount(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	const create = `{"CustomKeyStoreName":"store","CustomKeyStoreType":"EXTERNAL_KEY_STORE",
		"XksProxyConnectivity":"PUBLIC_ENDPOINT","XksProxyUriEndpoint":"https://xks.example.com",
		"XksProxyUriPath":"/kms/xks/v1","XksProxyAuthenticationCredential":
		{"AccessKeyId":"ABCDEFGHIJKLMNOPQRST","RawSecretAccessKey":"0123456789012345678901234567890123456789012"}}`
	for _, acct := range []string{account, "999900001111", "999999999999"} {
		created, _, err := w.call(s, acct, "CreateCustomKeyStore", create)
		if err != nil {
			t.Fatal(err)
		}
		id := *created.(*kmsapi.CreateCustomKeyStoreResponse).CustomKeyStoreId
		byID := `{"CustomKeyStoreId":"` + id + `"}`
		if _, _, err := w.call(s, acct, "ConnectCustomKeyStore", byID); err != nil { // adds an index row
			t.Fatal(err)
		}
		if _, _, err := w.call(s, acct, "DescribeCustomKeyStores", byID); err != nil {
			t.Errorf("account %s cannot describe its store: %v", acct, err)
		}
	}
	checkSecrets(t, s)
}
