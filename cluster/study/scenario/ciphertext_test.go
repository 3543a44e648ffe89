package scenario_test

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// wrongPlaintext is a backend that decrypts everything to the same three bytes.
type wrongPlaintext struct{ world.Backend }

func (w wrongPlaintext) Call(ctx context.Context, c world.Call) (world.Response, error) {
	if c.Operation == "Decrypt" || c.Operation == "Decapsulate" {
		return world.Response{Output: []byte(`{"Plaintext":"AAAA"}`)}, nil
	}
	return w.Backend.Call(ctx, c)
}

func runWithWrongPlaintext(t *testing.T, text string) (noticed bool) {
	t.Helper()
	s, err := scenario.Parse("test", text)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	scenario.Run(t.Context(), s, wrongPlaintext{simulated(t, s, 1)}, &out, scenario.Options{})
	return strings.Contains(out.String(), "wrong plaintext")
}

func TestCiphertextOfEachOperation(t *testing.T) {
	const (
		rsa       = "KeySpec=RSA_2048 KeyUsage=ENCRYPT_DECRYPT"
		reEncrypt = "ReEncrypt CiphertextBlob=$c DestinationKeyId=$arn "
		pair      = ` KeyId=$arn KeyPairSpec=ECC_NIST_P256 EncryptionContext={"a":"b"}`
	)
	for _, tt := range []struct {
		key, request, prefix string
		plaintextUnknown     bool
		inInvariants         bool
	}{
		{request: "GenerateDataKey KeyId=$arn NumberOfBytes=8", inInvariants: true},
		{request: "GenerateDataKeyWithoutPlaintext KeyId=$arn NumberOfBytes=8", plaintextUnknown: true},
		{request: "GenerateDataKeyPair" + pair, prefix: "PrivateKey"},
		{request: "GenerateDataKeyPairWithoutPlaintext" + pair, prefix: "PrivateKey", plaintextUnknown: true},
		{request: reEncrypt + `DestinationEncryptionContext={"a":"b"}`},
		{key: rsa, request: reEncrypt + "DestinationEncryptionAlgorithm=RSAES_OAEP_SHA_256"},
		{
			key:          rsa,
			request:      "Encrypt KeyId=$arn Plaintext=text:x EncryptionAlgorithm=RSAES_OAEP_SHA_256",
			inInvariants: true,
		},
		{
			key:     "KeySpec=ML_KEM_768 KeyUsage=ENCAPSULATE_DECAPSULATE",
			request: "Encapsulate KeyId=$arn EncapsulationAlgorithm=ML_KEM",
			prefix:  "SharedSecret",
		},
	} {
		t.Run(strings.Fields(tt.request)[0], func(t *testing.T) {
			// The new ciphertext replaces $c. Disabling $k keeps the old one out of the invariants.
			setup := withCiphertext + "in us-east-1 CreateKey MultiRegion=true " + tt.key + `
save $arn = Arn
in us-east-1 ReplicateKey KeyId=$arn ReplicaRegion=eu-west-1
wait until converged
in us-east-1 ` + tt.request + `
save $c = ` + tt.prefix + `CiphertextBlob
in us-east-1 DisableKey KeyId=$k
`
			report, out := runSimulated(t, setup+"check $c decrypts in eu-west-1/1 and $c fails in ap-southeast-2")
			checkPassed(t, report, out)
			if noticed := runWithWrongPlaintext(t, setup+"check $c decrypts in eu-west-1"); noticed == tt.plaintextUnknown {
				t.Errorf("`decrypts in` noticed a wrong plaintext: %t, want %t", noticed, !noticed)
			}
			if noticed := runWithWrongPlaintext(t, setup+"check invariants hold"); noticed != tt.inInvariants {
				t.Errorf("`invariants hold` noticed a wrong plaintext: %t, want %t", noticed, !noticed)
			}
		})
	}
}

func TestOverwrittenVariableIsNoCiphertext(t *testing.T) {
	_, out := runText(t, withCiphertext+"save $c = KeyId\ncheck $c decrypts in us-east-1")
	if want := "$c is not a saved CiphertextBlob"; !strings.Contains(out, want) {
		t.Errorf("want %q, got:\n%s", want, out)
	}
}

func TestCiphertextIsDecryptedThroughItsAlias(t *testing.T) {
	const (
		onlyThroughAlias = `{"Version":"2012-10-17","Statement":[` +
			`{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"},` +
			`{"Effect":"Deny","Principal":"*","Action":"kms:Decrypt","Resource":"*",` +
			`"Condition":{"StringNotEquals":{"kms:RequestAlias":"alias/app"}}}]}`
		setup = `title t
in us-east-1 CreateKey MultiRegion=true Policy=POLICY
save $k = KeyId
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1 Policy=POLICY
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2
wait until converged
in us-east-1 CreateAlias AliasName=alias/app TargetKeyId=$k
in eu-west-1 CreateAlias AliasName=alias/app TargetKeyId=$k
in us-east-1 Encrypt KeyId=alias/app Plaintext=text:x EncryptionAlgorithm=SYMMETRIC_DEFAULT
save $c = CiphertextBlob
`
	)
	for name, steps := range map[string]string{
		"policy requires the alias": "check $c decrypts in us-east-1 and $c decrypts in eu-west-1/1 and invariants hold",
		"replica has no alias":      "check $c decrypts in ap-southeast-2",
		"alias of another key beside the replica": `in ap-southeast-2 CreateKey
save $other = KeyId
in ap-southeast-2 CreateAlias AliasName=alias/app TargetKeyId=$other
check $c decrypts in ap-southeast-2`,
		"alias has moved": `in us-east-1 CreateKey
save $other = KeyId
in us-east-1 UpdateAlias AliasName=alias/app TargetKeyId=$other
check $c fails in us-east-1 IncorrectKeyException`,
	} {
		t.Run(name, func(t *testing.T) {
			report, out := runSimulated(t, strings.ReplaceAll(setup, "POLICY", onlyThroughAlias)+steps)
			checkPassed(t, report, out)
		})
	}
}
