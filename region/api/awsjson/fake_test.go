package awsjson

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// fake is a KMS service whose behavior is selected by the key ID.
type fake struct{ calls []*kmsapi.Call }

func (f *fake) dispatch(_ context.Context, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) (any, error) {
	switch in := in.(type) {
	case *kmsapi.DescribeKeyRequest:
		return f.describeKey(call, in)
	case *kmsapi.EnableKeyRequest:
		return nil, f.enableKey(call, in)
	case *kmsapi.ListKeysRequest:
		f.calls = append(f.calls, call)
		return &kmsapi.ListKeysResponse{Keys: []kmsapi.KeyListEntry{}, Truncated: new(false)}, nil
	case *kmsapi.CreateKeyRequest:
		return f.createKey(call, in)
	case *kmsapi.EncryptRequest:
		return encrypt(in), nil
	}
	return nil, kmsapi.Errorf(kmsapi.UnsupportedOperationException, "%s is not supported.", op.Name)
}

func (f *fake) describeKey(call *kmsapi.Call, in *kmsapi.DescribeKeyRequest) (any, error) {
	f.calls = append(f.calls, call)
	metadata := &kmsapi.KeyMetadata{KeyId: in.KeyId}
	switch *in.KeyId {
	case "missing":
		return nil, kmsapi.Errorf(kmsapi.NotFoundException, "Key '%s' does not exist", *in.KeyId)
	case "wrapped":
		return nil, fmt.Errorf("look up: %w", kmsapi.Errorf(kmsapi.InvalidArnException, "no <arn>"))
	case "unavailable":
		return nil, kmsapi.Errorf(kmsapi.KeyUnavailableException, "")
	case "broken":
		return nil, errors.New("the disk is on fire")
	case "panic":
		panic("invariant broken")
	case "index":
		return nil, errors.New([]string{}[len(*in.KeyId)])
	case "markup":
		metadata.Description = new("<a & b>\u2028é")
	case "call":
		metadata.Description = new(fmt.Sprintf("%s|%s|%s|%s|%s|%s|%s|%v", call.Caller.Account, call.Region, call.InvocationID, call.Consistency, call.Session,
			hex.EncodeToString(call.BodyHash[:4]), call.Raw.Host, call.Forwarded))
		call.Set(SessionHeader, "eu-west-1.1.42")
	}
	return &kmsapi.DescribeKeyResponse{KeyMetadata: metadata}, nil
}

func (f *fake) enableKey(call *kmsapi.Call, in *kmsapi.EnableKeyRequest) error {
	f.calls = append(f.calls, call)
	if *in.KeyId == "missing" {
		return kmsapi.Errorf(kmsapi.NotFoundException, "Key '%s' does not exist", *in.KeyId)
	}
	return nil
}

func (f *fake) createKey(call *kmsapi.Call, in *kmsapi.CreateKeyRequest) (any, error) {
	f.calls = append(f.calls, call)
	if len(f.calls) == 1 && in.Description != nil && *in.Description == "fail once" {
		return nil, kmsapi.Errorf(kmsapi.KMSInternalException, "")
	}
	return &kmsapi.CreateKeyResponse{KeyMetadata: &kmsapi.KeyMetadata{
		KeyId:                    new("mrk-1"),
		Description:              in.Description,
		CreationDate:             new(kmsapi.Timestamp(1607472987918)),
		Enabled:                  new(true),
		KeySpec:                  in.KeySpec,
		SigningAlgorithms:        []kmsapi.SigningAlgorithmSpec{kmsapi.SigningAlgorithmSpecEcdsaSha256},
		MultiRegion:              in.MultiRegion,
		MultiRegionConfiguration: &kmsapi.MultiRegionConfiguration{MultiRegionKeyType: new(kmsapi.MultiRegionKeyTypePrimary)},
	}}, nil
}

// encrypt returns the reversed plaintext as the ciphertext.
func encrypt(in *kmsapi.EncryptRequest) *kmsapi.EncryptResponse {
	blob := make([]byte, len(in.Plaintext))
	for i, b := range in.Plaintext {
		blob[len(blob)-1-i] = b
	}
	return &kmsapi.EncryptResponse{KeyId: in.KeyId, CiphertextBlob: blob, EncryptionAlgorithm: in.EncryptionAlgorithm}
}

// trustingVerifier treats the Authorization header as the caller's account ID.
type trustingVerifier struct{}

func (trustingVerifier) VerifyCall(r kmsapi.Raw) (sigv4.Signed, *kmsapi.Error) {
	account := http.Header(r.Header).Get("Authorization")
	if account == "" {
		return sigv4.Signed{}, kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	return sigv4.Signed{Caller: kmsapi.Principal{Account: account}, Region: "eu-west-1", BodyHash: sha256.Sum256(r.Body)}, nil
}
