package region

import (
	"context"
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

func (cr *cryptographer) encapsulate(
	_ context.Context, call *kmsapi.Call, in *kmsapi.EncapsulateRequest,
) (*kmsapi.EncapsulateResponse, error) {
	key, err := cr.kemKey(call, "Encapsulate", *in.KeyId, *in.EncapsulationAlgorithm)
	if err != nil {
		return nil, err
	}
	if dryRun(in.DryRun) {
		return nil, errDryRun
	}
	out := &kmsapi.EncapsulateResponse{KeyId: new(key.ARN), EncapsulationAlgorithm: in.EncapsulationAlgorithm}
	err = withCurrentMaterial(cr, key, primitive.Set.KEM, func(k primitive.KEM) (err error) {
		out.SharedSecret, out.SharedSecretCiphertextBlob, err = k.Encapsulate(cr.Random)
		return err
	})
	return resultOrError(out, err)
}

// decapsulate rejects a ciphertext only if its length is wrong. Any other invalid ciphertext yields
// a pseudorandom secret (implicit rejection, FIPS 203).
func (cr *cryptographer) decapsulate(
	_ context.Context, call *kmsapi.Call, in *kmsapi.DecapsulateRequest,
) (*kmsapi.DecapsulateResponse, error) {
	key, err := cr.kemKey(call, "Decapsulate", *in.KeyId, *in.EncapsulationAlgorithm)
	if err != nil {
		return nil, err
	}
	out := &kmsapi.DecapsulateResponse{KeyId: new(key.ARN), EncapsulationAlgorithm: in.EncapsulationAlgorithm}
	err = withCurrentMaterial(cr, key, primitive.Set.KEM, func(k primitive.KEM) (err error) {
		out.SharedSecret, err = k.Decapsulate(in.SharedSecretCiphertextBlob)
		return err
	})
	switch {
	case errors.Is(err, primitive.ErrOpen):
		return nil, errCiphertext
	case err == nil && dryRun(in.DryRun): // checked last: a dry run also validates the ciphertext
		clear(out.SharedSecret)
		return nil, errDryRun
	}
	return resultOrError(out, err)
}

func (cr *cryptographer) kemKey(
	call *kmsapi.Call, op, keyID string, algorithm kmsapi.EncapsulationAlgorithmSpec,
) (*keyengine.UsableKey, error) {
	key, err := cr.useKey(call, op, keyID)
	if err != nil {
		return nil, err
	}
	_, err = key.Algorithm(string(algorithm))
	return key, err
}
