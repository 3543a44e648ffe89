package kmstest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

// ExternalStore creates an external key store from the store.json file that an XKS proxy wrote to a
// directory (see package xksproxy), and returns the store's ID.
func (u User) ExternalStore(dir string) (id string) {
	u.T.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "store.json"))
	OK(u.T, err)
	in := new(kms.CreateCustomKeyStoreInput)
	OK(u.T, json.Unmarshal(text, in))
	out, err := u.CreateCustomKeyStore(u.T.Context(), in)
	OK(u.T, err)
	return *out.CustomKeyStoreId
}

// Connect starts connecting a custom key store. Use [User.Connected] to wait for the result.
func (u User) Connect(store string) {
	u.T.Helper()
	_, err := u.ConnectCustomKeyStore(u.T.Context(), &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: &store})
	OK(u.T, err)
}

// Connected waits until a custom key store is in the CONNECTED state.
func (u User) Connected(store string) {
	u.T.Helper()
	Eventually(u.T, "the store is connected", func() error {
		out, err := u.DescribeCustomKeyStores(u.T.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreId: &store})
		if err == nil && out.CustomKeyStores[0].ConnectionState != types.ConnectionStateTypeConnected {
			err = fmt.Errorf("connection state is %s %s", out.CustomKeyStores[0].ConnectionState, out.CustomKeyStores[0].ConnectionErrorCode)
		}
		return err
	})
}

// MakeExternal creates a KMS key backed by a key in an external key store and returns its ID.
func (u User) MakeExternal(store, external string) string {
	u.T.Helper()
	out, err := u.CreateKey(u.T.Context(), &kms.CreateKeyInput{Origin: types.OriginTypeExternalKeyStore, CustomKeyStoreId: &store, XksKeyId: &external})
	OK(u.T, err)
	return *out.KeyMetadata.KeyId
}
