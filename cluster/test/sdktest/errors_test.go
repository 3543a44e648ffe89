package sdktest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const missingKeyID = "12345678-1234-1234-1234-123456789012" // ID of a key that does not exist

// keyARN returns the ARN of a key in us-east-1.
func keyARN(id string) string { return "arn:aws:kms:us-east-1:" + account + ":key/" + id }

// call invokes an SDK operation by name. Retries are disabled, because the SDK would retry quota
// errors.
func call(ctx context.Context, client *kms.Client, operation string, in any) error {
	out := reflect.ValueOf(client).MethodByName(operation).Call([]reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf(in), reflect.ValueOf(noRetry)})
	err, _ := out[1].Interface().(error)
	return err
}

// fails checks that an operation returns the error code, given without the "Exception" suffix, and
// returns the error message.
func fails(t *testing.T, client *kms.Client, operation, code string, in any) string {
	t.Helper()
	err := call(t.Context(), client, operation, in)
	var api smithy.APIError
	if !errors.As(err, &api) || strings.TrimSuffix(api.ErrorCode(), "Exception") != code {
		t.Errorf("%s: %v, want %s", operation, err, code)
		return ""
	}
	return api.ErrorMessage()
}

// set sets a field of an SDK input struct and reports whether the field exists.
func set(in any, field string, value any) bool {
	m := reflect.ValueOf(in).Elem().FieldByName(field)
	if m.IsValid() {
		m.Set(reflect.ValueOf(value))
	}
	return m.IsValid()
}

// withKey sets the input's KeyId, TargetKeyId or SourceKeyId field, whichever exists first, to id.
func withKey(t *testing.T, in any, id string) any {
	if _, retires := in.(*kms.RetireGrantInput); retires && !strings.HasPrefix(id, "arn:") {
		id = keyARN(id) // RetireGrant accepts only ARNs
	}
	for _, field := range []string{"KeyId", "TargetKeyId", "SourceKeyId"} {
		if set(in, field, new(id)) {
			return in
		}
	}
	t.Fatalf("%T has no key ID field", in)
	return nil
}

// kind is the type of key that an operation requires.
type kind string

const (
	symmetric kind = "symmetric"
	signing   kind = "signing"
	macs      kind = "MAC"
	agreement kind = "key agreement"
	kem       kind = "encapsulation"
	external  kind = "imported"
	primary   kind = "multi-Region"
)

func kindOf(operation string) kind {
	switch operation {
	case "Sign", "Verify", "GetPublicKey":
		return signing
	case "GenerateMac", "VerifyMac":
		return macs
	case "DeriveSharedSecret":
		return agreement
	case "Encapsulate", "Decapsulate":
		return kem
	case "GetParametersForImport", "ImportKeyMaterial", "DeleteImportedKeyMaterial":
		return external
	case "ReplicateKey", "UpdatePrimaryRegion":
		return primary
	}
	return symmetric
}

func inputOf(k kind) kms.CreateKeyInput {
	switch k {
	case signing:
		return kms.CreateKeyInput{KeySpec: types.KeySpecEccNistP256, KeyUsage: types.KeyUsageTypeSignVerify}
	case macs:
		return kms.CreateKeyInput{KeySpec: types.KeySpecHmac256, KeyUsage: types.KeyUsageTypeGenerateVerifyMac}
	case agreement:
		return kms.CreateKeyInput{KeySpec: types.KeySpecEccNistP256, KeyUsage: types.KeyUsageTypeKeyAgreement}
	case kem:
		return kms.CreateKeyInput{KeySpec: types.KeySpecMlKem512, KeyUsage: types.KeyUsageTypeEncapsulateDecapsulate}
	case external:
		return kms.CreateKeyInput{Origin: types.OriginTypeExternal}
	case primary:
		return kms.CreateKeyInput{MultiRegion: new(true)}
	}
	return kms.CreateKeyInput{}
}

// testKeys holds one key of each kind in each of three states, and other resources needed to
// trigger errors.
type testKeys struct {
	enabled, disabled, pending map[kind]string
	ciphertext                 []byte // encrypted under the enabled symmetric key
	alias                      string // alias of the enabled symmetric key
	full                       string // ID of a key at its alias and tag quotas
	grant                      *kms.CreateGrantOutput
}

func newTestKeys(t *testing.T, fx *fixture) *testKeys {
	tk := &testKeys{enabled: map[kind]string{}, disabled: map[kind]string{}, pending: map[kind]string{}, alias: "alias/zoo"}
	for _, k := range []kind{symmetric, signing, macs, agreement, kem, external, primary} {
		for state, keys := range map[string]map[kind]string{"": tk.enabled, "disabled": tk.disabled, "pending": tk.pending} {
			key := create(t, fx.east, inputOf(k))
			keys[k] = *key.KeyId
			switch {
			case state == "disabled" && k != external: // an external key stays in PendingImport
				must[kms.DisableKeyOutput](t)(fx.east.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: key.KeyId}))
			case state == "pending":
				must[kms.ScheduleKeyDeletionOutput](t)(fx.east.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: key.KeyId}))
			}
		}
	}
	key := new(tk.enabled[symmetric])
	tk.ciphertext = must[kms.EncryptOutput](t)(fx.east.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key, Plaintext: []byte("zoo")})).CiphertextBlob
	must[kms.CreateAliasOutput](t)(fx.east.CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: new(tk.alias), TargetKeyId: key}))
	tk.grant = must[kms.CreateGrantOutput](t)(fx.east.CreateGrant(t.Context(), &kms.CreateGrantInput{
		KeyId: key, GranteePrincipal: new(alice), Operations: []types.GrantOperation{types.GrantOperationDecrypt},
	}))
	full := create(t, fx.east, kms.CreateKeyInput{Tags: tags(50)})
	tk.full = *full.KeyId
	for i := range 50 {
		must[kms.CreateAliasOutput](t)(fx.east.CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: new(fmt.Sprintf("alias/full-%d", i)), TargetKeyId: full.KeyId}))
	}
	return tk
}

// tags returns n distinct tags.
func tags(n int) (list []types.Tag) {
	for i := range n {
		list = append(list, types.Tag{TagKey: new(fmt.Sprintf("key-%02d", i)), TagValue: new("value")})
	}
	return list
}

// input returns a well-formed input for an operation, which tests then alter to trigger an error.
func (tk *testKeys) input(operation string) any {
	key := new(tk.enabled[kindOf(operation)])
	message := []byte("message")
	switch operation {
	case "CreateAlias":
		return &kms.CreateAliasInput{AliasName: new("alias/zoo-2"), TargetKeyId: key}
	case "CreateGrant":
		return &kms.CreateGrantInput{KeyId: key, GranteePrincipal: new(alice), Operations: []types.GrantOperation{types.GrantOperationDecrypt}}
	case "CreateKey":
		return &kms.CreateKeyInput{}
	case "Decrypt":
		return &kms.DecryptInput{KeyId: key, CiphertextBlob: tk.ciphertext}
	case "DeleteAlias":
		return &kms.DeleteAliasInput{AliasName: new("alias/nobody")}
	case "DeriveSharedSecret":
		return &kms.DeriveSharedSecretInput{KeyId: key, KeyAgreementAlgorithm: types.KeyAgreementAlgorithmSpecEcdh, PublicKey: peerPublicKey("ECC_NIST_P256")}
	case "Encapsulate":
		return &kms.EncapsulateInput{KeyId: key, EncapsulationAlgorithm: types.EncapsulationAlgorithmSpecMlKem}
	case "Decapsulate":
		return &kms.DecapsulateInput{KeyId: key, EncapsulationAlgorithm: types.EncapsulationAlgorithmSpecMlKem, SharedSecretCiphertextBlob: make([]byte, 768)}
	case "Encrypt":
		return &kms.EncryptInput{KeyId: key, Plaintext: message}
	case "GenerateDataKey":
		return &kms.GenerateDataKeyInput{KeyId: key, KeySpec: types.DataKeySpecAes256}
	case "GenerateDataKeyWithoutPlaintext":
		return &kms.GenerateDataKeyWithoutPlaintextInput{KeyId: key, KeySpec: types.DataKeySpecAes256}
	case "GenerateDataKeyPair":
		return &kms.GenerateDataKeyPairInput{KeyId: key, KeyPairSpec: types.DataKeyPairSpecEccNistP256}
	case "GenerateDataKeyPairWithoutPlaintext":
		return &kms.GenerateDataKeyPairWithoutPlaintextInput{KeyId: key, KeyPairSpec: types.DataKeyPairSpecEccNistP256}
	case "GenerateMac":
		return &kms.GenerateMacInput{KeyId: key, Message: message, MacAlgorithm: types.MacAlgorithmSpecHmacSha256}
	case "VerifyMac":
		return &kms.VerifyMacInput{KeyId: key, Message: message, Mac: message, MacAlgorithm: types.MacAlgorithmSpecHmacSha256}
	case "GetParametersForImport":
		return &kms.GetParametersForImportInput{KeyId: key, WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256, WrappingKeySpec: types.WrappingKeySpecRsa2048}
	case "ImportKeyMaterial":
		return &kms.ImportKeyMaterialInput{KeyId: key, ImportToken: message, EncryptedKeyMaterial: message, ExpirationModel: types.ExpirationModelTypeKeyMaterialDoesNotExpire}
	case "ListRetirableGrants":
		return &kms.ListRetirableGrantsInput{RetiringPrincipal: new(alice)}
	case "PutKeyPolicy":
		return &kms.PutKeyPolicyInput{KeyId: key, Policy: new(policyOf(root))}
	case "ReEncrypt":
		return &kms.ReEncryptInput{CiphertextBlob: tk.ciphertext, SourceKeyId: key, DestinationKeyId: new(tk.full)}
	case "ReplicateKey":
		return &kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: new("eu-west-1")}
	case "RetireGrant":
		return &kms.RetireGrantInput{KeyId: new(keyARN(*key)), GrantId: tk.grant.GrantId}
	case "RevokeGrant":
		return &kms.RevokeGrantInput{KeyId: key, GrantId: tk.grant.GrantId}
	case "Sign":
		return &kms.SignInput{KeyId: key, Message: message, SigningAlgorithm: types.SigningAlgorithmSpecEcdsaSha256}
	case "Verify":
		return &kms.VerifyInput{KeyId: key, Message: message, Signature: message, SigningAlgorithm: types.SigningAlgorithmSpecEcdsaSha256}
	case "TagResource":
		return &kms.TagResourceInput{KeyId: key, Tags: tags(1)}
	case "UntagResource":
		return &kms.UntagResourceInput{KeyId: key, TagKeys: []string{"nothing"}}
	case "UpdateAlias":
		return &kms.UpdateAliasInput{AliasName: new(tk.alias), TargetKeyId: key}
	case "UpdateKeyDescription":
		return &kms.UpdateKeyDescriptionInput{KeyId: key, Description: new("zoo")}
	case "UpdatePrimaryRegion":
		return &kms.UpdatePrimaryRegionInput{KeyId: key, PrimaryRegion: new("eu-west-1")}
	}
	in := emptyInput(operation)
	set(in, "KeyId", key) // the remaining operations need at most a key ID
	return in
}

// emptyInput returns a pointer to the zero value of an operation's SDK input type.
func emptyInput(operation string) any {
	method, _ := reflect.TypeFor[*kms.Client]().MethodByName(operation)
	return reflect.New(method.Type.In(2).Elem()).Interface()
}

// policyOf returns a key policy that allows principal all actions.
func policyOf(principal string) string {
	return `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"` + principal + `"},"Action":"kms:*","Resource":"*"}}`
}

// errorsOfEveryOperation triggers each declared error that has a generic trigger, on every
// operation. The claims test triggers the others.
func errorsOfEveryOperation(t *testing.T, fx *fixture) {
	tk := newTestKeys(t, fx)
	for op := range kmsapi.Operations() {
		if slices.Contains(storeOperations(), op.Name) {
			continue
		}
		for _, code := range op.Errors {
			code = strings.TrimSuffix(code, "Exception")
			in := tk.input(op.Name)
			if wrong, message := tk.invalidate(t, op.Name, code, in); wrong != nil {
				if got := fails(t, fx.east, op.Name, code, wrong); message != "" && got != message {
					t.Errorf("%s: %s has message %q, want %q", op.Name, code, got, message)
				}
			}
		}
	}
}

// invalidate alters in to trigger the error code. It returns the input and the expected message, or
// "" if any message is fine. It returns a nil input if the code has no generic trigger for the
// operation.
func (tk *testKeys) invalidate(t *testing.T, operation, code string, in any) (any, string) {
	k := kindOf(operation)
	switch code {
	case "NotFound":
		switch operation {
		case "DeleteAlias":
			return in, "Alias arn:aws:kms:us-east-1:" + account + ":alias/nobody is not found."
		case "ListRetirableGrants":
			return nil, ""
		}
		return withKey(t, in, missingKeyID), "Key '" + keyARN(missingKeyID) + "' does not exist"
	case "InvalidArn":
		switch operation {
		case "CreateKey":
			set(in, "Policy", new(policyOf("arn:aws:iam")))
			return in, "An ARN in the specified key policy is invalid."
		case "ListRetirableGrants":
			set(in, "RetiringPrincipal", new("alice"))
			return in, ""
		case "DescribeKey", "GetPublicKey": // these accept aliases
			return nil, ""
		}
		return withKey(t, in, "arn:aws:kms:us-east-1:"+account+":"+tk.alias), "Key Aliases are not supported for this operation."
	case "Disabled":
		if operation == "GetPublicKey" {
			return nil, "" // succeeds on a disabled key
		}
		set(in, "CiphertextBlob", []byte("names no key")) // a real ciphertext would fail with IncorrectKeyException
		return withKey(t, in, tk.disabled[k]), keyARN(tk.disabled[k]) + " is disabled."
	case "KMSInvalidState":
		switch operation {
		case "CancelKeyDeletion":
			return in, keyARN(tk.enabled[k]) + " is not pending deletion."
		case "DeleteImportedKeyMaterial", "DeleteAlias", "GetKeyPolicy", "GetKeyRotationStatus", "ListGrants", "ListKeyPolicies",
			"ListKeyRotations", "PutKeyPolicy", "RetireGrant", "RevokeGrant":
			return nil, "" // allowed while deletion is pending
		}
		set(in, "CiphertextBlob", []byte("names no key"))
		return withKey(t, in, tk.pending[k]), keyARN(tk.pending[k]) + " is pending deletion."
	case "DryRunOperation":
		set(in, "DryRun", new(true))
		if operation == "Verify" || operation == "VerifyMac" {
			return nil, "" // needs a valid signature or MAC; covered by keysOfEverySpec
		}
		return in, "The request would have succeeded, but the DryRun option is set."
	case "InvalidGrantToken":
		if operation != "RetireGrant" {
			return nil, "" // other operations ignore an invalid token
		}
		return &kms.RetireGrantInput{GrantToken: new("bm9uZQ==")}, ""
	case "InvalidMarker":
		set(in, "Marker", new("nonsense"))
		return in, ""
	case "InvalidKeyUsage":
		set(in, "CiphertextBlob", []byte("names no key")) // a real ciphertext would fail with IncorrectKeyException
		switch {
		case operation == "GetPublicKey":
			return nil, ""
		case k == macs:
			return withKey(t, in, tk.enabled[symmetric]), ""
		}
		return withKey(t, in, tk.enabled[macs]), ""
	case "LimitExceeded":
		if strings.HasSuffix(operation, "Alias") {
			set(in, "TargetKeyId", new(tk.full))
			return in, ""
		}
		if !set(in, "Policy", new(`{"Version":"2012-10-17","Id":"`+strings.Repeat("x", 32768)+`","Statement":[]}`)) {
			return nil, ""
		}
		return in, ""
	case "Tag":
		switch operation {
		case "UntagResource":
			set(in, "TagKeys", []string{"aws:reserved"})
		default:
			set(in, "Tags", append(tags(2), tags(1)...))
		}
		return in, ""
	case "MalformedPolicyDocument":
		set(in, "Policy", new("{}"))
		return in, ""
	case "InvalidGrantId":
		set(in, "GrantId", new("nothing"))
		return in, ""
	}
	return nil, ""
}

// with returns an operation's default input with one field replaced.
func (tk *testKeys) with(operation, field string, value any) any {
	in := tk.input(operation)
	if !set(in, field, value) {
		panic(operation + " has no field " + field)
	}
	return in
}
