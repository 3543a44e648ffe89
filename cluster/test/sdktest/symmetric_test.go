package sdktest

import (
	"crypto/x509"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

// symmetricCryptography tests Encrypt, Decrypt and ReEncrypt by key ID, key ARN, alias name and
// alias ARN.
func symmetricCryptography(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	one, two := create(t, c, kms.CreateKeyInput{}), create(t, c, kms.CreateKeyInput{})
	alias := new("alias/symmetric")
	must[kms.CreateAliasOutput](t)(c.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: alias, TargetKeyId: one.Arn}))
	grant := must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &kms.CreateGrantInput{
		KeyId: one.KeyId, GranteePrincipal: new(alice), Operations: []types.GrantOperation{types.GrantOperationDecrypt},
	}))
	tokens := []string{*grant.GrantToken}
	context := map[string]string{"Purpose": "tests", "": "unnamed"}
	def := types.EncryptionAlgorithmSpecSymmetricDefault
	for _, name := range []*string{one.KeyId, one.Arn, alias, new("arn:aws:kms:us-east-1:" + account + ":alias/symmetric")} {
		encrypted := must[kms.EncryptOutput](t)(c.Encrypt(ctx, &kms.EncryptInput{
			KeyId: name, Plaintext: []byte("hello"), EncryptionContext: context, EncryptionAlgorithm: def, GrantTokens: tokens,
		}))
		equal(t, "Encrypt's KeyId", *encrypted.KeyId, *one.Arn)
		for _, by := range []*string{nil, name} {
			decrypted := must[kms.DecryptOutput](t)(c.Decrypt(ctx, &kms.DecryptInput{
				KeyId: by, CiphertextBlob: encrypted.CiphertextBlob, EncryptionContext: context, GrantTokens: tokens,
			}))
			equal(t, "the plaintext", string(decrypted.Plaintext), "hello")
			equal(t, "Decrypt's KeyMaterialId", *decrypted.KeyMaterialId, *one.CurrentKeyMaterialId)
		}
		in := kms.ReEncryptInput{
			CiphertextBlob: encrypted.CiphertextBlob, SourceKeyId: name, SourceEncryptionContext: context, SourceEncryptionAlgorithm: def,
			DestinationKeyId: two.KeyId, DestinationEncryptionContext: map[string]string{"now": "another"}, DestinationEncryptionAlgorithm: def, GrantTokens: tokens,
		}
		again := must[kms.ReEncryptOutput](t)(c.ReEncrypt(ctx, &in))
		equal(t, "SourceKeyId", *again.SourceKeyId, *one.Arn)
		equal(t, "KeyId", *again.KeyId, *two.Arn)
		equal(t, "SourceEncryptionAlgorithm", again.SourceEncryptionAlgorithm, def)
		equal(t, "DestinationEncryptionAlgorithm", again.DestinationEncryptionAlgorithm, def)
		equal(t, "SourceKeyMaterialId", *again.SourceKeyMaterialId, *one.CurrentKeyMaterialId)
		equal(t, "DestinationKeyMaterialId", *again.DestinationKeyMaterialId, *two.CurrentKeyMaterialId)
		decrypted := must[kms.DecryptOutput](t)(c.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: again.CiphertextBlob, EncryptionContext: in.DestinationEncryptionContext}))
		equal(t, "the plaintext of the other", string(decrypted.Plaintext), "hello")
	}
	// A dry run with IGNORE_CIPHERTEXT checks only permissions, so it needs no ciphertext.
	ignore := []types.DryRunModifierType{types.DryRunModifierTypeIgnoreCiphertext}
	fails(t, c, "Decrypt", "DryRunOperation", &kms.DecryptInput{KeyId: one.KeyId, DryRun: new(true), DryRunModifiers: ignore})
	fails(t, c, "ReEncrypt", "DryRunOperation", &kms.ReEncryptInput{SourceKeyId: one.KeyId, DestinationKeyId: two.KeyId, DryRun: new(true), DryRunModifiers: ignore})
	fails(t, c, "Decrypt", "Validation", &kms.DecryptInput{DryRun: new(true), DryRunModifiers: ignore})

	managed := describe(t, c, new("alias/aws/s3"))
	equal(t, "an AWS managed key's KeyManager", managed.KeyManager, types.KeyManagerTypeAws)
	fails(t, c, "Encrypt", "AccessDenied", &kms.EncryptInput{KeyId: new("alias/aws/s3"), Plaintext: []byte("x")})
	fx.cluster.Eventually("the last use is known", func() bool {
		u, err := c.GetKeyLastUsage(ctx, &kms.GetKeyLastUsageInput{KeyId: two.KeyId})
		return err == nil && u.KeyLastUsage.Operation == types.KeyLastUsageTrackingOperationDecrypt && u.KeyLastUsage.Timestamp != nil &&
			u.KeyCreationDate.Equal(*two.CreationDate) && u.TrackingStartDate != nil && *u.KeyId == *two.KeyId
	})
}

// dataKeys generates data keys of several sizes and data key pairs of every spec, and decrypts
// them.
func dataKeys(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	key := create(t, c, kms.CreateKeyInput{})
	context := map[string]string{"a": "b"}
	token := []string{*must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &kms.CreateGrantInput{
		KeyId: key.KeyId, GranteePrincipal: new(alice), Operations: []types.GrantOperation{types.GrantOperationGenerateDataKey},
	})).GrantToken}
	opens := func(blob []byte) []byte {
		t.Helper()
		out := must[kms.DecryptOutput](t)(c.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob, EncryptionContext: context}))
		equal(t, "Decrypt's KeyMaterialId", *out.KeyMaterialId, *key.CurrentKeyMaterialId)
		return out.Plaintext
	}
	for _, size := range []struct {
		spec  types.DataKeySpec
		bytes *int32
		want  int
	}{{spec: types.DataKeySpecAes128, want: 16}, {spec: types.DataKeySpecAes256, want: 32}, {bytes: new(int32(1)), want: 1}, {bytes: new(int32(1024)), want: 1024}} {
		created := must[kms.GenerateDataKeyOutput](t)(c.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{
			KeyId: key.KeyId, KeySpec: size.spec, NumberOfBytes: size.bytes, EncryptionContext: context, GrantTokens: token,
		}))
		equal(t, "length of the data key", len(created.Plaintext), size.want)
		equal(t, "the data key", string(opens(created.CiphertextBlob)), string(created.Plaintext))
		equal(t, "GenerateDataKey's KeyId", *created.KeyId, *key.Arn)
		equal(t, "GenerateDataKey's KeyMaterialId", *created.KeyMaterialId, *key.CurrentKeyMaterialId)
		bare := must[kms.GenerateDataKeyWithoutPlaintextOutput](t)(c.GenerateDataKeyWithoutPlaintext(ctx, &kms.GenerateDataKeyWithoutPlaintextInput{
			KeyId: key.KeyId, KeySpec: size.spec, NumberOfBytes: size.bytes, EncryptionContext: context, GrantTokens: token,
		}))
		equal(t, "length of the other data key", len(opens(bare.CiphertextBlob)), size.want)
		equal(t, "KeyId", *bare.KeyId, *key.Arn)
		equal(t, "KeyMaterialId", *bare.KeyMaterialId, *key.CurrentKeyMaterialId)
	}
	for _, spec := range types.DataKeyPairSpec("").Values() {
		if spec == types.DataKeyPairSpecSm2 {
			continue // covered by keysOfChina
		}
		pair := must[kms.GenerateDataKeyPairOutput](t)(c.GenerateDataKeyPair(ctx, &kms.GenerateDataKeyPairInput{
			KeyId: key.KeyId, KeyPairSpec: spec, EncryptionContext: context, GrantTokens: token,
		}))
		equal(t, "the private key", string(opens(pair.PrivateKeyCiphertextBlob)), string(pair.PrivateKeyPlaintext))
		equal(t, "GenerateDataKeyPair's KeyId", *pair.KeyId, *key.Arn)
		equal(t, "GenerateDataKeyPair's KeyMaterialId", *pair.KeyMaterialId, *key.CurrentKeyMaterialId)
		equal(t, "KeyPairSpec", pair.KeyPairSpec, spec)
		if spec != types.DataKeyPairSpecEccSecgP256k1 && !strings.HasPrefix(string(spec), "ML_KEM_") { // crypto/x509 cannot parse these
			_, err := x509.ParsePKCS8PrivateKey(pair.PrivateKeyPlaintext)
			ok(t, err)
			_, err = x509.ParsePKIXPublicKey(pair.PublicKey)
			ok(t, err)
		}
		bare := must[kms.GenerateDataKeyPairWithoutPlaintextOutput](t)(c.GenerateDataKeyPairWithoutPlaintext(ctx, &kms.GenerateDataKeyPairWithoutPlaintextInput{
			KeyId: key.KeyId, KeyPairSpec: spec, EncryptionContext: context, GrantTokens: token,
		}))
		equal(t, "there is a private key", len(opens(bare.PrivateKeyCiphertextBlob)) > 0, true)
		equal(t, "KeyPairSpec", bare.KeyPairSpec, spec)
		equal(t, "KeyId", *bare.KeyId, *key.Arn)
		equal(t, "KeyMaterialId", *bare.KeyMaterialId, *key.CurrentKeyMaterialId)
		equal(t, "there is a public key", len(bare.PublicKey) > 0, true)
	}
}

// recipients checks that each operation with a Recipient field returns no plaintext, and that the
// enclave can decrypt the result.
func recipients(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	key, agreement := create(t, c, kms.CreateKeyInput{}), create(t, c, inputOf(agreement))
	read := func(encrypted, plain []byte) string {
		t.Helper()
		if len(plain) > 0 {
			t.Error("the response for a Recipient contains plaintext")
		}
		decrypted, err := fx.enclave.Open(encrypted)
		ok(t, err)
		return string(decrypted)
	}
	blob := must[kms.EncryptOutput](t)(c.Encrypt(ctx, &kms.EncryptInput{KeyId: key.KeyId, Plaintext: []byte("for the enclave")})).CiphertextBlob
	decrypted := must[kms.DecryptOutput](t)(c.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob, Recipient: fx.recipient()}))
	equal(t, "Decrypt's plaintext", read(decrypted.CiphertextForRecipient, decrypted.Plaintext), "for the enclave")
	equal(t, "Decrypt shows a material", decrypted.KeyMaterialId != nil, false)

	created := must[kms.GenerateDataKeyOutput](t)(c.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{KeyId: key.KeyId, KeySpec: types.DataKeySpecAes128, Recipient: fx.recipient()}))
	equal(t, "length of the data key", len(read(created.CiphertextForRecipient, created.Plaintext)), 16)
	equal(t, "GenerateDataKey shows a material", created.KeyMaterialId != nil, false)

	pair := must[kms.GenerateDataKeyPairOutput](t)(c.GenerateDataKeyPair(ctx, &kms.GenerateDataKeyPairInput{
		KeyId: key.KeyId, KeyPairSpec: types.DataKeyPairSpecEccNistP256, Recipient: fx.recipient(),
	}))
	_, err := x509.ParsePKCS8PrivateKey([]byte(read(pair.CiphertextForRecipient, pair.PrivateKeyPlaintext)))
	ok(t, err)

	derived := must[kms.DeriveSharedSecretOutput](t)(c.DeriveSharedSecret(ctx, &kms.DeriveSharedSecretInput{
		KeyId: agreement.KeyId, KeyAgreementAlgorithm: types.KeyAgreementAlgorithmSpecEcdh, PublicKey: peerPublicKey("ECC_NIST_P256"), Recipient: fx.recipient(),
	}))
	equal(t, "length of the shared secret", len(read(derived.CiphertextForRecipient, derived.SharedSecret)), 32)

	random := must[kms.GenerateRandomOutput](t)(c.GenerateRandom(ctx, &kms.GenerateRandomInput{NumberOfBytes: new(int32(100)), Recipient: fx.recipient()}))
	equal(t, "length of the random bytes", len(read(random.CiphertextForRecipient, random.Plaintext)), 100)
	plain := must[kms.GenerateRandomOutput](t)(c.GenerateRandom(ctx, &kms.GenerateRandomInput{NumberOfBytes: new(int32(1024))}))
	equal(t, "length of the random bytes", len(plain.Plaintext), 1024)

	forged := fx.recipient()
	forged.AttestationDocument = forged.AttestationDocument[:len(forged.AttestationDocument)-1]
	fails(t, c, "GenerateRandom", "Validation", &kms.GenerateRandomInput{NumberOfBytes: new(int32(1)), Recipient: forged})
}
