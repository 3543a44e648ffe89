package chaos

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file sends the workload's requests for a key's settings and imported material.

// tagNames is the number of tag keys in use.
const tagNames = 3

// manage sends a step's key management request. It discards the response, which the SDK client has
// already recorded for the checkers.
func manage(ctx context.Context, k *kms.Client, s Step, at *slot, key string) (err error) {
	tag := fmt.Sprint("tag-", s.Pick%tagNames)
	switch s.Operation {
	case "UpdateKeyDescription":
		_, err = k.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: &s.Text})
	case "EnableKey":
		_, err = k.EnableKey(ctx, &kms.EnableKeyInput{KeyId: &key})
	case "DisableKey":
		_, err = k.DisableKey(ctx, &kms.DisableKeyInput{KeyId: &key})
	case "CancelKeyDeletion":
		_, err = k.CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: &key})
	case "DeleteImportedKeyMaterial":
		_, err = k.DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialInput{KeyId: &key})
	case "TagResource":
		tags := []types.Tag{{TagKey: &tag, TagValue: &s.Text}}
		_, err = k.TagResource(ctx, &kms.TagResourceInput{KeyId: &key, Tags: tags})
	case "UntagResource":
		_, err = k.UntagResource(ctx, &kms.UntagResourceInput{KeyId: &key, TagKeys: []string{tag}})
	case "ListResourceTags":
		_, err = k.ListResourceTags(ctx, &kms.ListResourceTagsInput{KeyId: &key})
	case "PutKeyPolicy":
		_, err = k.PutKeyPolicy(ctx, &kms.PutKeyPolicyInput{KeyId: &key, Policy: new(uniquePolicy(s, at))})
	case "GetKeyPolicy":
		_, err = k.GetKeyPolicy(ctx, &kms.GetKeyPolicyInput{KeyId: &key})
	case "GetKeyRotationStatus":
		_, err = k.GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: &key})
	case "ListKeyPolicies":
		_, err = k.ListKeyPolicies(ctx, &kms.ListKeyPoliciesInput{KeyId: &key})
	case "GetKeyLastUsage":
		_, err = k.GetKeyLastUsage(ctx, &kms.GetKeyLastUsageInput{KeyId: &key})
	case "GenerateRandom":
		_, err = k.GenerateRandom(ctx, &kms.GenerateRandomInput{NumberOfBytes: new(int32(16))})
	case "ListKeys":
		err = readPages(s, func(limit *int32, marker *string) (*string, error) {
			out, err := k.ListKeys(ctx, &kms.ListKeysInput{Limit: limit, Marker: marker})
			return orZero(out).NextMarker, err
		})
	case "ListKeyRotations":
		_, err = k.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: &key})
	}
	return err
}

func changeRotation(ctx context.Context, primary *kms.Client, s Step, key string) (err error) {
	switch s.Operation {
	case "EnableKeyRotation":
		days := int32(90 + s.Pick%300) // within the reach of a simulation's clock advances
		_, err = primary.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key, RotationPeriodInDays: &days})
	case "DisableKeyRotation":
		_, err = primary.DisableKeyRotation(ctx, &kms.DisableKeyRotationInput{KeyId: &key})
	default:
		_, err = primary.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &key})
	}
	return err
}

// importMaterial imports the one material that a key has in all Regions. It reuses the Region's import
// parameters until they expire, because each request for them generates an RSA key.
func importMaterial(ctx context.Context, k *kms.Client, region string, at *slot, key string) (err error) {
	p := at.importParameters(region)
	if p == nil || !strings.HasSuffix(*p.KeyId, key) { // none are cached for this key; KeyId is an ARN
		p, err = k.GetParametersForImport(ctx, &kms.GetParametersForImportInput{
			KeyId:             &key,
			WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256,
			WrappingKeySpec:   types.WrappingKeySpecRsa2048,
		})
		if err != nil {
			return err
		}
		at.setImportParameters(key, region, p)
	}
	public, err := x509.ParsePKIXPublicKey(p.PublicKey)
	wrappingKey, isRSA := public.(*rsa.PublicKey)
	if err != nil || !isRSA {
		return fmt.Errorf("the wrapping key for %s is not an RSA key: %v", key, err)
	}
	material := sha256.Sum256([]byte(key)) // derived from the key ID, so the same in every Region
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, wrappingKey, material[:], nil)
	if err != nil {
		return err
	}
	_, err = k.ImportKeyMaterial(ctx, &kms.ImportKeyMaterialInput{
		KeyId:                &key,
		ImportToken:          p.ImportToken,
		EncryptedKeyMaterial: wrapped,
		ExpirationModel:      types.ExpirationModelTypeKeyMaterialDoesNotExpire,
	})
	if errorCode(err) == kmsapi.ExpiredImportTokenException {
		at.setImportParameters(key, region, nil)
	}
	return err
}
