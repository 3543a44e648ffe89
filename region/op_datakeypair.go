package region

import (
	"context"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

func (cr *cryptographer) generateDataKeyPair(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.GenerateDataKeyPairRequest,
) (*kmsapi.GenerateDataKeyPairResponse, error) {
	to, err := cr.recipient(call, in.Recipient)
	if err != nil {
		return nil, err
	}
	p, err := cr.dataKeyPair(ctx, call, "GenerateDataKeyPair", in)
	if err != nil {
		return nil, err
	}
	out := &kmsapi.GenerateDataKeyPairResponse{
		KeyId:                    new(p.key.ARN),
		KeyOrigin:                p.key.KeyOrigin(),
		KeyPairSpec:              in.KeyPairSpec,
		KeyMaterialId:            p.materialName(),
		PublicKey:                p.public,
		PrivateKeyCiphertextBlob: p.sealed,
	}
	out.PrivateKeyPlaintext, out.CiphertextForRecipient, err = to.deliver(cr.Random, p.private)
	return resultOrError(out, err)
}

func (cr *cryptographer) generateDataKeyPairWithoutPlaintext(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.GenerateDataKeyPairWithoutPlaintextRequest,
) (*kmsapi.GenerateDataKeyPairWithoutPlaintextResponse, error) {
	params := kmsapi.GenerateDataKeyPairRequest{
		KeyId:             in.KeyId,
		KeyPairSpec:       in.KeyPairSpec,
		EncryptionContext: in.EncryptionContext,
		DryRun:            in.DryRun,
	}
	p, err := cr.dataKeyPair(ctx, call, "GenerateDataKeyPairWithoutPlaintext", &params)
	if err != nil {
		return nil, err
	}
	clear(p.private)
	return &kmsapi.GenerateDataKeyPairWithoutPlaintextResponse{
		KeyId:                    new(p.key.ARN),
		KeyOrigin:                p.key.KeyOrigin(),
		KeyPairSpec:              in.KeyPairSpec,
		KeyMaterialId:            p.materialName(),
		PublicKey:                p.public,
		PrivateKeyCiphertextBlob: p.sealed,
	}, nil
}

// keyPair is a generated data key pair, with the private key in both plaintext and encrypted form.
type keyPair struct {
	*encryption
	public, private, sealed []byte // SPKI DER, PKCS #8 DER, CiphertextBlob
}

// dataKeyPair generates a data key pair and encrypts the private key under the request's KMS key. op is the
// operation to authorize: GenerateDataKeyPair or GenerateDataKeyPairWithoutPlaintext.
func (cr *cryptographer) dataKeyPair(
	ctx context.Context, call *kmsapi.Call, op string, in *kmsapi.GenerateDataKeyPairRequest,
) (*keyPair, error) {
	enc, err := cr.prepareEncrypt(call, op, *in.KeyId, nil /* default algorithm */, in.EncryptionContext)
	if err != nil {
		return nil, err
	}
	pairSpec := *in.KeyPairSpec
	spec, ok := keyspec.Lookup(string(pairSpec))
	isMLDSAInChina := strings.HasPrefix(spec.Name, "ML_DSA") && cr.Place.Partition == "aws-cn"
	if !ok || !spec.In(cr.Place.Partition) || isMLDSAInChina {
		return nil, kmsapi.Errorf(kmsapi.UnsupportedOperationException,
			"KeyPairSpec %s is not supported in this Region.", pairSpec)
	}
	if dryRun(in.DryRun) {
		return nil, errDryRun
	}
	httpserver.ReleaseSlot(ctx) // generating an RSA key takes seconds, so let other requests run
	// Allow the same time as for a CreateKey that generates an RSA key.
	ctx, cancel := cr.withTimeout(ctx, leaderTimeout+slowKeyGenTimeout)
	defer cancel()
	material, err := cr.generate(ctx, call.Caller.Account, spec.Name)
	if err != nil {
		return nil, err
	}
	defer material.Destroy()
	p := &keyPair{encryption: enc, private: primitive.DataKeyPairDER(material)}
	p.public, err = cr.Primitives.PublicKey(spec.Name, material)
	if err != nil {
		clear(p.private)
		return nil, err
	}
	p.sealed, err = enc.encrypt(ctx, p.private)
	if err != nil {
		clear(p.private)
		return nil, err
	}
	return p, nil
}
