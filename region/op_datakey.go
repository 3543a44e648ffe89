package region

import (
	"context"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func (cr *cryptographer) generateDataKey(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.GenerateDataKeyRequest,
) (*kmsapi.GenerateDataKeyResponse, error) {
	to, err := cr.recipient(call, in.Recipient)
	if err != nil {
		return nil, err
	}
	plaintext, blob, enc, err := cr.dataKey(ctx, call, "GenerateDataKey", in)
	if err != nil {
		return nil, err
	}
	out := &kmsapi.GenerateDataKeyResponse{
		CiphertextBlob: blob,
		KeyId:          new(enc.key.ARN),
		KeyOrigin:      enc.key.KeyOrigin(),
	}
	if to == nil {
		out.KeyMaterialId = enc.materialName()
	}
	out.Plaintext, out.CiphertextForRecipient, err = to.deliver(cr.Random, plaintext)
	return resultOrError(out, err)
}

func (cr *cryptographer) generateDataKeyWithoutPlaintext(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.GenerateDataKeyWithoutPlaintextRequest,
) (*kmsapi.GenerateDataKeyWithoutPlaintextResponse, error) {
	params := kmsapi.GenerateDataKeyRequest{
		KeyId:             in.KeyId,
		KeySpec:           in.KeySpec,
		NumberOfBytes:     in.NumberOfBytes,
		EncryptionContext: in.EncryptionContext,
		DryRun:            in.DryRun,
	}
	plaintext, blob, enc, err := cr.dataKey(ctx, call, "GenerateDataKeyWithoutPlaintext", &params)
	if err != nil {
		return nil, err
	}
	clear(plaintext)
	return &kmsapi.GenerateDataKeyWithoutPlaintextResponse{
		CiphertextBlob: blob,
		KeyId:          new(enc.key.ARN),
		KeyOrigin:      enc.key.KeyOrigin(),
		KeyMaterialId:  enc.materialName(),
	}, nil
}

// generateRandom implements GenerateRandom. If the request has a Recipient, such as a Nitro enclave,
// the bytes are returned encrypted to it instead of as plaintext.
func (cr *cryptographer) generateRandom(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.GenerateRandomRequest,
) (*kmsapi.GenerateRandomResponse, error) {
	if err := cr.view().AuthorizeResource(cr.facts(call), "GenerateRandom", "*"); err != nil {
		return nil, err
	}
	if in.NumberOfBytes == nil {
		return nil, kmsapi.Errorf(kmsapi.ValidationException, "NumberOfBytes is required.")
	}
	to, err := cr.recipient(call, in.Recipient)
	if err != nil {
		return nil, err
	}
	var random []byte
	if in.CustomKeyStoreId != nil {
		random, err = cr.randomFromStore(ctx, call, in.CustomKeyStoreId, int(*in.NumberOfBytes))
	} else {
		random, err = cr.random(int(*in.NumberOfBytes))
	}
	if err != nil {
		return nil, err
	}
	out := new(kmsapi.GenerateRandomResponse)
	out.Plaintext, out.CiphertextForRecipient, err = to.deliver(cr.Random, random)
	return resultOrError(out, err)
}

// dataKey generates a data key and encrypts it under the request's KMS key, with the permission op. The
// requested length is validated before the KMS key is looked up.
func (cr *cryptographer) dataKey(
	ctx context.Context, call *kmsapi.Call, op string, in *kmsapi.GenerateDataKeyRequest,
) (plaintext, blob []byte, enc *encryption, err error) {
	n, err := dataKeyBytes(in.KeySpec, in.NumberOfBytes)
	if err != nil {
		return nil, nil, nil, err
	}
	enc, err = cr.prepareEncrypt(call, op, *in.KeyId, nil, in.EncryptionContext)
	if err != nil {
		return nil, nil, nil, err
	}
	if dryRun(in.DryRun) {
		return nil, nil, nil, errDryRun
	}
	plaintext, err = cr.random(n)
	if err != nil {
		return nil, nil, nil, err
	}
	blob, err = enc.encrypt(ctx, plaintext)
	return plaintext, blob, enc, err
}

func dataKeyBytes(spec *kmsapi.DataKeySpec, size *int32) (int, error) {
	switch {
	case (spec == nil) == (size == nil):
		return 0, kmsapi.Errorf(kmsapi.ValidationException, "Please specify either number of bytes or key spec.")
	case size != nil:
		return int(*size), nil
	case *spec == kmsapi.DataKeySpecAes128:
		return 16, nil
	}
	return 32, nil // AES_256, the only other spec that passes validation
}

func (st *state) random(n int) ([]byte, error) {
	b := make([]byte, n)
	if _, err := io.ReadFull(st.Random, b); err != nil {
		return nil, fmt.Errorf("read random bytes: %w", err)
	}
	return b, nil
}
