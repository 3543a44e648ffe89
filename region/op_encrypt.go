package region

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// API errors shared by the cryptographic operations.
var (
	// errCiphertext is returned for every ciphertext that fails to decrypt. As in AWS, it has no
	// message.
	errCiphertext = &kmsapi.Error{Code: kmsapi.InvalidCiphertextException}
	errDryRun     = &kmsapi.Error{
		Code:    kmsapi.DryRunOperationException,
		Message: "The request would have succeeded, but the DryRun option is set.",
	}
)

func (cr *cryptographer) encrypt(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.EncryptRequest,
) (*kmsapi.EncryptResponse, error) {
	enc, err := cr.prepareEncrypt(call, "Encrypt", *in.KeyId, in.EncryptionAlgorithm, in.EncryptionContext)
	if err != nil {
		return nil, err
	}
	if err := enc.checkSize(in.Plaintext); err != nil {
		return nil, err
	}
	if dryRun(in.DryRun) {
		return nil, errDryRun
	}
	blob, err := enc.encrypt(ctx, in.Plaintext)
	if err != nil {
		return nil, err
	}
	return &kmsapi.EncryptResponse{
		CiphertextBlob:      blob,
		KeyId:               new(enc.key.ARN),
		EncryptionAlgorithm: enc.algorithmName(),
	}, nil
}

// decrypt implements Decrypt. A dry run also decrypts, so that it reports an invalid ciphertext. If the
// request has a Recipient, such as a Nitro enclave, the plaintext is returned encrypted to it.
func (cr *cryptographer) decrypt(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.DecryptRequest,
) (*kmsapi.DecryptResponse, error) {
	to, err := cr.recipient(call, in.Recipient)
	if err != nil {
		return nil, err
	}
	req := decryptRequest{
		op:        "Decrypt",
		keyID:     in.KeyId,
		blob:      in.CiphertextBlob,
		algorithm: in.EncryptionAlgorithm,
		dryRun:    dryRun(in.DryRun),
		modifiers: in.DryRunModifiers,
	}
	dec, err := readKeys(cr, call, func(r keyReader) (*decryption, error) { return r.prepareDecrypt(req) })
	if err != nil {
		return nil, err
	}

	plaintext, err := dec.decrypt(ctx, in.EncryptionContext)
	if err != nil {
		return nil, err
	}
	if dryRun(in.DryRun) {
		clear(plaintext)
		// An emulated AWS service, such as S3, stores no KMS ciphertexts. A dry run stands in for the
		// Decrypt that the real service would send, so it counts as a success.
		if call.ViaService != "" {
			return &kmsapi.DecryptResponse{KeyId: new(dec.key.ARN), EncryptionAlgorithm: dec.algorithmName()}, nil
		}
		return nil, errDryRun
	}

	out := &kmsapi.DecryptResponse{
		KeyId:               new(dec.key.ARN),
		KeyOrigin:           dec.key.KeyOrigin(),
		EncryptionAlgorithm: dec.algorithmName(),
	}
	if to == nil { // a response for a Recipient omits KeyMaterialId
		out.KeyMaterialId = dec.materialName()
	}
	// deliver returns the plaintext if to is nil, and otherwise only its encryption for the recipient.
	out.Plaintext, out.CiphertextForRecipient, err = to.deliver(cr.Random, plaintext)
	return resultOrError(out, err)
}

// reEncrypt implements ReEncrypt. It authorizes the use of both keys before it decrypts anything.
func (cr *cryptographer) reEncrypt(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.ReEncryptRequest,
) (*kmsapi.ReEncryptResponse, error) {
	source := decryptRequest{
		op:        "ReEncryptFrom",
		keyID:     in.SourceKeyId,
		blob:      in.CiphertextBlob,
		algorithm: in.SourceEncryptionAlgorithm,
		dryRun:    dryRun(in.DryRun),
		modifiers: in.DryRunModifiers,
	}
	var dec *decryption
	enc, err := readKeys(cr, call, func(r keyReader) (_ *encryption, err error) {
		dec, err = r.prepareDecrypt(source)
		if err != nil {
			return nil, err
		}
		return r.prepareEncrypt("ReEncryptTo",
			*in.DestinationKeyId, in.DestinationEncryptionAlgorithm, in.DestinationEncryptionContext)
	})
	if err != nil {
		return nil, err
	}

	plaintext, err := dec.decrypt(ctx, in.SourceEncryptionContext)
	if err != nil {
		return nil, err
	}
	defer clear(plaintext)
	if err := enc.checkSize(plaintext); err != nil {
		return nil, err
	}
	if dryRun(in.DryRun) {
		return nil, errDryRun
	}

	blob, err := enc.encrypt(ctx, plaintext)
	if err != nil {
		return nil, err
	}
	return &kmsapi.ReEncryptResponse{
		CiphertextBlob: blob, SourceKeyId: new(dec.key.ARN), KeyId: new(enc.key.ARN),
		SourceEncryptionAlgorithm: dec.algorithmName(), DestinationEncryptionAlgorithm: enc.algorithmName(),
		SourceKeyOrigin: dec.key.KeyOrigin(), DestinationKeyOrigin: enc.key.KeyOrigin(),
		SourceKeyMaterialId: dec.materialName(), DestinationKeyMaterialId: enc.materialName(),
	}, nil
}

func dryRun(p *bool) bool { return p != nil && *p }
