package region

import (
	"context"
	"errors"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// errMAC is returned for any MAC that fails verification.
var errMAC = &kmsapi.Error{Code: kmsapi.KMSInvalidMacException}

func (cr *cryptographer) generateMac(
	_ context.Context, call *kmsapi.Call, in *kmsapi.GenerateMacRequest,
) (*kmsapi.GenerateMacResponse, error) {
	key, err := cr.macKey(call, "GenerateMac", *in.KeyId, *in.MacAlgorithm)
	if err != nil {
		return nil, err
	}
	if dryRun(in.DryRun) {
		return nil, errDryRun
	}
	var code []byte
	err = withCurrentMaterial(cr, key, primitive.Set.MAC, func(m primitive.MAC) (err error) {
		code, err = m.Generate(string(*in.MacAlgorithm), in.Message)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &kmsapi.GenerateMacResponse{
		KeyId:        new(key.ARN),
		KeyOrigin:    key.KeyOrigin(),
		Mac:          code,
		MacAlgorithm: in.MacAlgorithm,
	}, nil
}

// verifyMac implements VerifyMac. As in AWS, an invalid MAC is an error, never MacValid=false.
func (cr *cryptographer) verifyMac(
	_ context.Context, call *kmsapi.Call, in *kmsapi.VerifyMacRequest,
) (*kmsapi.VerifyMacResponse, error) {
	key, err := cr.macKey(call, "VerifyMac", *in.KeyId, *in.MacAlgorithm)
	if err != nil {
		return nil, err
	}
	err = withCurrentMaterial(cr, key, primitive.Set.MAC, func(m primitive.MAC) error {
		return m.Verify(string(*in.MacAlgorithm), in.Message, in.Mac)
	})
	switch {
	case errors.Is(err, primitive.ErrMAC):
		return nil, errMAC
	case err != nil:
		return nil, err
	case dryRun(in.DryRun):
		return nil, errDryRun
	}
	return &kmsapi.VerifyMacResponse{
		KeyId:        new(key.ARN),
		KeyOrigin:    key.KeyOrigin(),
		MacValid:     new(true),
		MacAlgorithm: in.MacAlgorithm,
	}, nil
}

func (cr *cryptographer) macKey(
	call *kmsapi.Call, op, keyID string, algorithm kmsapi.MacAlgorithmSpec,
) (*keyengine.UsableKey, error) {
	key, err := cr.useKey(call, op, keyID)
	if err != nil {
		return nil, err
	}
	_, err = key.Algorithm(string(algorithm))
	return key, err
}
