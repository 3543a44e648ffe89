package node_test

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// importMaterial wraps and imports key material with the AWS SDK.
func importMaterial(t testing.TB, client *kms.Client, in kms.ImportKeyMaterialInput, material []byte) error {
	t.Helper()
	_, err := client.ImportKeyMaterial(t.Context(), wrapped(t, client, in, material))
	return err
}

// wrapped completes an ImportKeyMaterial request with an import token and the wrapped material.
func wrapped(t testing.TB, client *kms.Client, in kms.ImportKeyMaterialInput, material []byte) *kms.ImportKeyMaterialInput {
	t.Helper()
	p := must(client.GetParametersForImport(t.Context(), &kms.GetParametersForImportInput{
		KeyId: in.KeyId, WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256, WrappingKeySpec: types.WrappingKeySpecRsa2048,
	}))(t)
	public := must(x509.ParsePKIXPublicKey(p.PublicKey))(t).(*rsa.PublicKey)
	in.ImportToken, in.EncryptedKeyMaterial = p.ImportToken, must(rsa.EncryptOAEP(sha256.New(), rand.Reader, public, material, nil))(t)
	if in.ValidTo == nil {
		in.ExpirationModel = types.ExpirationModelTypeKeyMaterialDoesNotExpire
	}
	return &in
}

// TestImportedMaterialInTwoRegions checks that material for a multi-Region key is imported in each
// Region separately, that rotation waits for all imports, and that expiry affects only one Region.
func TestImportedMaterialInTwoRegions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		ctx, local, remote := t.Context(), c.Client(eastNode), c.Client(westNode)
		id := create(c, kms.CreateKeyInput{MultiRegion: new(true), Origin: types.OriginTypeExternal}).KeyId
		// checkState waits for replication, then checks the states of the key and its materials on
		// one node.
		checkState := func(what, name string, state types.KeyState, materials ...types.KeyMaterialState) {
			t.Helper()
			time.Sleep(10 * time.Second)
			l := must(c.Client(name).ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: id, IncludeKeyMaterial: types.IncludeKeyMaterialAllKeyMaterial}))(t)
			var are []types.KeyMaterialState
			for _, r := range l.Rotations {
				are = append(are, r.KeyMaterialState)
			}
			if now := describeKey(c, name, id).KeyState; now != state || !slices.Equal(are, materials) {
				t.Fatalf("%s: %s, materials %v; want %s, %v", what, now, are, state, materials)
			}
		}
		one, two := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
		const current, former = types.KeyMaterialStateCurrent, types.KeyMaterialStateNonCurrent

		ok(t, importMaterial(t, local, kms.ImportKeyMaterialInput{KeyId: id}, one))
		ok(t, replicateToWest(t, local, id))
		checkState("the replica waits for its import", westNode, types.KeyStatePendingImport, current)
		wantCode(t, "other bytes at the replica", importMaterial(t, remote, kms.ImportKeyMaterialInput{KeyId: id}, two), "IncorrectKeyMaterialException")
		ok(t, importMaterial(t, remote, kms.ImportKeyMaterialInput{KeyId: id, ValidTo: new(time.Now().Add(48 * time.Hour))}, one))
		sealed := must(local.Encrypt(ctx, &kms.EncryptInput{KeyId: id, Plaintext: []byte("hello")}))(t).CiphertextBlob
		must(remote.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: sealed}))(t)

		ok(t, importMaterial(t, local, kms.ImportKeyMaterialInput{KeyId: id, ImportType: types.ImportTypeNewKeyMaterial}, two))
		checkState("the material waits for the replica", eastNode, types.KeyStateEnabled, current, types.KeyMaterialStatePendingMultiRegionImportAndRotation)
		ok(t, importMaterial(t, remote, kms.ImportKeyMaterialInput{KeyId: id}, two))
		checkState("the material waits for its rotation", eastNode, types.KeyStateEnabled, current, types.KeyMaterialStatePendingRotation)
		must(local.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)
		checkState("the replica knows of the rotation", westNode, types.KeyStateEnabled, former, current)

		advance(c, 3, westNode)
		checkState("material expired in eu-west-1", westNode, types.KeyStatePendingImport, former, current)
		checkState("us-east-1 is unaffected by the expiry", eastNode, types.KeyStateEnabled, former, current)
		ok(t, importMaterial(t, remote, kms.ImportKeyMaterialInput{KeyId: id}, one))
		if decrypted, err := remote.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: sealed}); err != nil || string(decrypted.Plaintext) != "hello" {
			t.Errorf("Decrypt after reimport: %+v, %v", decrypted, err)
		}
	})
}
