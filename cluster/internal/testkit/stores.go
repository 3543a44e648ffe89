package testkit

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

// CreateExternalStore creates an external key store from the store.json file that an XKS proxy wrote to a
// directory (see package xksproxy), and returns the store's ID.
func CreateExternalStore(u User, dir string) (id string) {
	u.T.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "store.json"))
	must(u.T, err)
	in := new(kms.CreateCustomKeyStoreInput)
	must(u.T, json.Unmarshal(text, in))
	out, err := u.CreateCustomKeyStore(u.T.Context(), in)
	must(u.T, err)
	return *out.CustomKeyStoreId
}

// ConnectStore starts connecting a custom key store. Use [AwaitConnected] to wait for the result.
func ConnectStore(u User, store string) {
	u.T.Helper()
	_, err := u.ConnectCustomKeyStore(u.T.Context(), &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: &store})
	must(u.T, err)
}

// AwaitConnected waits until a custom key store is in the CONNECTED state.
func AwaitConnected(u User, store string) {
	u.T.Helper()
	Eventually(u.T, "the store is connected", func() error {
		in := &kms.DescribeCustomKeyStoresInput{CustomKeyStoreId: &store}
		out, err := u.DescribeCustomKeyStores(u.T.Context(), in)
		if err != nil {
			return err
		}
		if s := out.CustomKeyStores[0]; s.ConnectionState != types.ConnectionStateTypeConnected {
			return fmt.Errorf("custom key store connection state is %s %s", s.ConnectionState, s.ConnectionErrorCode)
		}
		return nil
	})
}

// CreateExternalKey creates a KMS key backed by a key in an external key store and returns its ID.
func CreateExternalKey(u User, store, external string) string {
	u.T.Helper()
	out, err := u.CreateKey(u.T.Context(), &kms.CreateKeyInput{
		Origin:           types.OriginTypeExternalKeyStore,
		CustomKeyStoreId: &store,
		XksKeyId:         &external,
	})
	must(u.T, err)
	return *out.KeyMetadata.KeyId
}
