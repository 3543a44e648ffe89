package region

import (
	"context"
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// errSignature is returned for any signature that fails verification.
var errSignature = &kmsapi.Error{Code: kmsapi.KMSInvalidSignatureException}

func (cr *cryptographer) sign(
	_ context.Context, call *kmsapi.Call, in *kmsapi.SignRequest,
) (*kmsapi.SignResponse, error) {
	s, err := cr.signing(call, "Sign", *in.KeyId, *in.SigningAlgorithm, in.MessageType, in.Message)
	if err != nil {
		return nil, err
	}
	if dryRun(in.DryRun) {
		return nil, errDryRun
	}
	var signature []byte
	err = withCurrentMaterial(cr, s.key, primitive.Set.Signer, func(signer primitive.Signer) (err error) {
		signature, err = signer.Sign(cr.Random, s.algorithm, s.kind, in.Message)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &kmsapi.SignResponse{
		KeyId:            new(s.key.ARN),
		KeyOrigin:        s.key.KeyOrigin(),
		Signature:        signature,
		SigningAlgorithm: in.SigningAlgorithm,
	}, nil
}

// verify implements Verify. As in AWS, an invalid signature is an error, never
// SignatureValid=false.
func (cr *cryptographer) verify(
	_ context.Context, call *kmsapi.Call, in *kmsapi.VerifyRequest,
) (*kmsapi.VerifyResponse, error) {
	s, err := cr.signing(call, "Verify", *in.KeyId, *in.SigningAlgorithm, in.MessageType, in.Message)
	if err != nil {
		return nil, err
	}
	err = withCurrentMaterial(cr, s.key, primitive.Set.Signer, func(signer primitive.Signer) error {
		return signer.Verify(s.algorithm, s.kind, in.Message, in.Signature)
	})
	switch {
	case errors.Is(err, primitive.ErrSignature):
		return nil, errSignature
	case err != nil:
		return nil, err
	case dryRun(in.DryRun):
		return nil, errDryRun
	}
	return &kmsapi.VerifyResponse{
		KeyId:            new(s.key.ARN),
		KeyOrigin:        s.key.KeyOrigin(),
		SignatureValid:   new(true),
		SigningAlgorithm: in.SigningAlgorithm,
	}, nil
}

// signing is an authorized Sign or Verify operation that is ready to run.
type signing struct {
	key       *keyengine.UsableKey
	algorithm string
	kind      string // MessageType: RAW, DIGEST, EXTERNAL_MU or PRE_HASH
}

// signing resolves keyID, authorizes the caller, and validates the algorithm and message.
func (cr *cryptographer) signing(
	call *kmsapi.Call, op, keyID string,
	algorithm kmsapi.SigningAlgorithmSpec, kind *kmsapi.MessageType, message []byte,
) (*signing, error) {
	key, err := cr.useKey(call, op, keyID)
	if err != nil {
		return nil, err
	}
	a, err := key.Algorithm(string(algorithm))
	if err != nil {
		return nil, err
	}
	name, err := key.CheckMessage(a, kind, len(message))
	return &signing{key: key, algorithm: a.Name, kind: name}, err
}

// getPublicKey returns the public key stored at import, or derives it from the private key
// material.
func (cr *cryptographer) getPublicKey(
	_ context.Context, call *kmsapi.Call, in *kmsapi.GetPublicKeyRequest,
) (out *kmsapi.GetPublicKeyResponse, err error) {
	var key *keyengine.UsableKey
	facts := cr.facts(call)
	cr.cachedSnapshot(func(v *keyengine.View) { out, key, err = v.DescribePublicKey(facts, in) })
	if err != nil || len(out.PublicKey) > 0 {
		return out, err
	}
	err = withCurrentMaterial(cr, key, primitive.Set.PublicKey, func(spki []byte) error {
		out.PublicKey = spki
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}
