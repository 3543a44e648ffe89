package chaos

import (
	"cmp"
	"context"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

// This file sends the workload's cryptographic requests. Each saves what it produces in the key's slot, for later
// requests to decrypt or verify in any Region.

// cryptoOp sends a request for a symmetric encryption key.
func cryptoOp(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	saved := at.blob(s.Pick)
	if saved == nil && (s.Operation == "Decrypt" || s.Operation == "ReEncrypt") {
		return nil
	}
	if s.Operation == "Decrypt" {
		_, err := k.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: saved})
		return err
	}
	blob, err := newCiphertext(ctx, k, s, key, saved)
	if err == nil && s.Alias == "" { // the alias may name another key than the slot's
		at.addCiphertext(key, blob)
	}
	return err
}

// newCiphertext sends one of the operations that return a ciphertext. saved is the input of ReEncrypt.
func newCiphertext(ctx context.Context, k *kms.Client, s Step, key string, saved []byte) ([]byte, error) {
	const dataKey, pair = types.DataKeySpecAes256, types.DataKeyPairSpecEccNistP256
	switch s.Operation {
	case "ReEncrypt":
		out, err := k.ReEncrypt(ctx, &kms.ReEncryptInput{CiphertextBlob: saved, DestinationKeyId: &key})
		return orZero(out).CiphertextBlob, err
	case "GenerateDataKey":
		out, err := k.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{KeyId: &key, KeySpec: dataKey})
		return orZero(out).CiphertextBlob, err
	case "GenerateDataKeyWithoutPlaintext":
		in := &kms.GenerateDataKeyWithoutPlaintextInput{KeyId: &key, KeySpec: dataKey}
		out, err := k.GenerateDataKeyWithoutPlaintext(ctx, in)
		return orZero(out).CiphertextBlob, err
	case "GenerateDataKeyPair":
		out, err := k.GenerateDataKeyPair(ctx, &kms.GenerateDataKeyPairInput{KeyId: &key, KeyPairSpec: pair})
		return orZero(out).PrivateKeyCiphertextBlob, err
	case "GenerateDataKeyPairWithoutPlaintext":
		in := &kms.GenerateDataKeyPairWithoutPlaintextInput{KeyId: &key, KeyPairSpec: pair}
		out, err := k.GenerateDataKeyPairWithoutPlaintext(ctx, in)
		return orZero(out).PrivateKeyCiphertextBlob, err
	}
	out, err := k.Encrypt(ctx, &kms.EncryptInput{KeyId: new(cmp.Or(s.Alias, key)), Plaintext: []byte(s.Text)})
	return orZero(out).CiphertextBlob, err
}

// orZero returns the output of a request, which is empty if the request failed.
func orZero[T any](out *T) *T { return cmp.Or(out, new(T)) }

const signedMessage = "chaos"

// sign saves a new signature in the key's slot, or verifies one that any Region has made.
func sign(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	const algorithm = types.SigningAlgorithmSpecEcdsaSha256
	message := []byte(signedMessage)
	if signature := at.blob(s.Pick); s.Operation == "Verify" && signature != nil {
		in := &kms.VerifyInput{KeyId: &key, Message: message, Signature: signature, SigningAlgorithm: algorithm}
		_, err := k.Verify(ctx, in)
		return err
	}
	out, err := k.Sign(ctx, &kms.SignInput{KeyId: &key, Message: message, SigningAlgorithm: algorithm})
	if err == nil {
		at.addCiphertext(key, out.Signature)
	}
	return err
}

// authenticate is like sign, for an HMAC key.
func authenticate(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	const algorithm = types.MacAlgorithmSpecHmacSha256
	message := []byte(signedMessage)
	if mac := at.blob(s.Pick); s.Operation == "VerifyMac" && mac != nil {
		in := &kms.VerifyMacInput{KeyId: &key, Message: message, Mac: mac, MacAlgorithm: algorithm}
		_, err := k.VerifyMac(ctx, in)
		return err
	}
	out, err := k.GenerateMac(ctx, &kms.GenerateMacInput{KeyId: &key, Message: message, MacAlgorithm: algorithm})
	if err == nil {
		at.addCiphertext(key, out.Mac)
	}
	return err
}

// encapsulate is like sign, for an ML-KEM key.
func encapsulate(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	const algorithm = types.EncapsulationAlgorithmSpecMlKem
	if blob := at.blob(s.Pick); s.Operation == "Decapsulate" && blob != nil {
		in := &kms.DecapsulateInput{KeyId: &key, SharedSecretCiphertextBlob: blob, EncapsulationAlgorithm: algorithm}
		_, err := k.Decapsulate(ctx, in)
		return err
	}
	out, err := k.Encapsulate(ctx, &kms.EncapsulateInput{KeyId: &key, EncapsulationAlgorithm: algorithm})
	if err == nil {
		at.addCiphertext(key, out.SharedSecretCiphertextBlob)
	}
	return err
}

// agree saves the public key of a key agreement key, or derives a secret with a saved one as the peer's.
func agree(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	const algorithm = types.KeyAgreementAlgorithmSpecEcdh
	if peer := at.blob(s.Pick); s.Operation == "DeriveSharedSecret" && peer != nil {
		in := &kms.DeriveSharedSecretInput{KeyId: &key, PublicKey: peer, KeyAgreementAlgorithm: algorithm}
		_, err := k.DeriveSharedSecret(ctx, in)
		return err
	}
	out, err := k.GetPublicKey(ctx, &kms.GetPublicKeyInput{KeyId: &key})
	if err == nil {
		at.addCiphertext(key, out.PublicKey)
	}
	return err
}
