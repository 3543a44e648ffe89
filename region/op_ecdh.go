package region

import (
	"context"
	"errors"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// errPeerPublicKey is returned when the ECDH peer's public key is malformed or on the wrong curve.
var errPeerPublicKey = &kmsapi.Error{Code: kmsapi.ValidationException}

// deriveSharedSecret implements DeriveSharedSecret: key agreement between the KMS key's current
// material and the peer's public key. If the request has a Recipient, such as a Nitro enclave, the
// secret is returned encrypted to it instead of as plaintext.
func (cr *cryptographer) deriveSharedSecret(
	_ context.Context, call *kmsapi.Call, in *kmsapi.DeriveSharedSecretRequest,
) (*kmsapi.DeriveSharedSecretResponse, error) {
	to, err := cr.recipient(call, in.Recipient)
	if err != nil {
		return nil, err
	}
	key, err := cr.useKey(call, "DeriveSharedSecret", *in.KeyId)
	if err != nil {
		return nil, err
	}
	if _, err := key.Algorithm(string(*in.KeyAgreementAlgorithm)); err != nil {
		return nil, err
	}
	var secret []byte
	err = withCurrentMaterial(cr, key, primitive.Set.Agreement, func(a primitive.Agreement) (err error) {
		secret, err = a.Derive(in.PublicKey)
		return err
	})
	switch {
	case errors.Is(err, primitive.ErrPeer):
		return nil, errPeerPublicKey
	case err != nil:
		return nil, err
	case dryRun(in.DryRun): // checked last: a dry run also validates the peer's public key
		clear(secret)
		return nil, errDryRun
	}
	out := &kmsapi.DeriveSharedSecretResponse{
		KeyId: new(key.ARN), KeyAgreementAlgorithm: in.KeyAgreementAlgorithm, KeyOrigin: key.KeyOrigin(),
	}
	out.SharedSecret, out.CiphertextForRecipient, err = to.deliver(cr.Random, secret)
	return resultOrError(out, err)
}
