package integration_test

import (
	"encoding/base64"
	"encoding/hex"
	"maps"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// fails sends a request that must fail with code, and matches the explanation of the latest failure from its cause on.
func (x explainer) fails(code string, as aws.Credentials, region, operation string, in object, want string) {
	x.t.Helper()
	time.Sleep(time.Second) // other Regions' past states are selected by time
	x.kms(code, as, region, operation, in)
	x.wantExplained("", "^"+operation+" .*cause: .*"+want)
}

func with(in object, name string, value any) object {
	in = maps.Clone(in)
	in[name] = value
	return in
}

func TestExplainCiphertexts(t *testing.T) {
	withExplainer(t, func(x explainer) {
		const invalid = kmsapi.InvalidCiphertextException
		raw, err := base64.StdEncoding.DecodeString(x.blob)
		kmstest.OK(x.t, err)
		for blob, want := range map[string]string{
			x.blob:                   "encoded twice: it is the base64",
			hex.EncodeToString(raw):  "encoded twice: it is the hexadecimal",
			`b'MK\x01\x01`:           "Python bytes",
			string(raw[:40]):         "its 40 bytes are too few",
			"\x00\x80" + string(raw): "Other bytes precede",
			"a secret":               `\(8 bytes\) is not one of Meridian's`,
			string(raw) + "x":        `decrypt with the encryption context {"app":"shop"}.* altered`,
		} {
			x.fails(invalid, root, east, "Decrypt", with(x.decryption(), "CiphertextBlob", []byte(blob)), want)
			if text := x.want("GET /explain", "", http.StatusOK, ""); strings.Contains(text, "a secret") {
				x.t.Errorf("the explanation has the blob's bytes: %s", text)
			}
		}
		x.fails(invalid, root, east, "Decrypt", object{"CiphertextBlob": x.blob},
			`decrypt with no encryption context.* same\. The key's latest encryptions had the encryption context {"app":"shop"}\.\n`)
		x.fails(invalid, root, east, "ReEncrypt",
			object{"CiphertextBlob": x.blob, "DestinationKeyId": x.key, "SourceEncryptionContext": object{"app": "bank"}},
			`decrypt with the encryption context {"app":"bank"}`)

		x.fails(kmsapi.AccessDeniedException, root, west, "Decrypt", x.decryption(),
			"was in us-east-1, but the request was for eu-west-1.*Call ReplicateKey in us-east-1")
		x.kms("", root, east, "ReplicateKey", object{"KeyId": x.key, "ReplicaRegion": west})
		x.fails(kmsapi.IncorrectKeyException, root, west, "Decrypt", with(x.decryption(), "KeyId", x.key),
			"only their own ARN.*Pass "+strings.Replace(x.key, east, west, 1))

		other := x.kms("", root, east, "CreateKey", object{})("KeyMetadata.KeyId")
		x.kms("", root, east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": x.key})
		update := x.kms("", root, east, "UpdateAlias", object{"AliasName": "alias/a", "TargetKeyId": other})("id")
		x.fails(kmsapi.IncorrectKeyException, root, east, "Decrypt", with(x.decryption(), "KeyId", "alias/a"),
			"pointed to another key.*"+update+".*Pass "+x.key)
	})
}

func TestExplainMissingKeys(t *testing.T) {
	withExplainer(t, func(x explainer) {
		missing := func(as aws.Credentials, region, name, want string) {
			x.t.Helper()
			x.fails(kmsapi.NotFoundException, as, region, "DescribeKey", object{"KeyId": name}, want)
		}
		id, otherAccount := path.Base(x.key), endpoint.DevelopmentKey("444455556666")
		single := x.kms("", root, east, "CreateKey", object{})("KeyMetadata.KeyId")
		x.kms("", root, east, "CreateAlias", object{"AliasName": "alias/orders", "TargetKeyId": x.key})

		missing(root, west, "alias/orders", "is in us-east-1, but the request was for eu-west-1.*CreateAlias in eu-west-1")
		missing(root, west, "alias/none", `has no alias/none in any Region\.`)
		missing(root, east, "orders", "Write alias/orders")
		missing(root, east, id+" ", "is not a key ID")
		missing(otherAccount, east, "alias/orders", "is in account 111122223333")
		missing(otherAccount, east, id, "is in account 111122223333.*pass "+x.key)
		missing(root, east, "mrk-"+strings.Repeat("0", 32), `had no key mrk-0+ in any Region\.`)
		missing(root, west, single, "single-Region key")
		missing(root, west, id, "Call ReplicateKey in us-east-1 with the ReplicaRegion eu-west-1")
		missing(root, west, x.key, "The ARN names us-east-1.*has no replica now")
		x.fails(kmsapi.NotFoundException, root, east, "UpdateAlias", object{"AliasName": "alias/none", "TargetKeyId": id},
			"has no alias/none")

		x.want("POST /replication/pause", `{"region": "`+west+`"}`, http.StatusNoContent, "")
		x.kms("", root, east, "ReplicateKey", object{"KeyId": x.key, "ReplicaRegion": west})
		missing(root, west, id, "the replica had not arrived")
		x.want("POST /replication/resume", `{"region": "`+west+`"}`, http.StatusNoContent, "")
		time.Sleep(10 * time.Second)
		x.wantExplained("", "cause: .*the replica had not arrived")
		missing(root, west, x.key, "Pass "+strings.Replace(x.key, east, west, 1))

		deletion := x.kms("", root, east, "DeleteAlias", object{"AliasName": "alias/orders"})("id")
		missing(root, east, "alias/orders", "deleted by DeleteAlias.*"+deletion)
		x.kms("", root, east, "ScheduleKeyDeletion", object{"KeyId": single, "PendingWindowInDays": 7})
		x.want("POST /clock/advance", `{"by": "8d"}`, http.StatusOK, "")
		missing(root, east, single, "had been deleted in us-east-1.*KeyDeleted")
	})
}

func TestExplainStatesAndRoles(t *testing.T) {
	withExplainer(t, func(x explainer) {
		const unsupported, invalidState = kmsapi.UnsupportedOperationException, kmsapi.KMSInvalidStateException
		key := object{"KeyId": path.Base(x.key)}
		encrypt := with(key, "Plaintext", "eA==")
		x.fails(kmsapi.ValidationException, root, east, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "Call ReplicateKey first")
		x.kms("", root, east, "ReplicateKey", with(key, "ReplicaRegion", west))
		x.fails(kmsapi.AlreadyExistsException, root, east, "ReplicateKey", with(key, "ReplicaRegion", west), "Use the key in eu-west-1")
		x.fails(unsupported, root, west, "EnableKeyRotation", key, "was a replica in eu-west-1.*Send the request to us-east-1")
		x.fails(invalidState, root, west, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "Send the request to us-east-1")
		x.fails(kmsapi.NotFoundException, root, west, "EnableKeyRotation", object{"KeyId": x.key}, "to the primary's Region")
		x.fails(unsupported, root, east, "GetPublicKey", key, "SYMMETRIC_DEFAULT.*Use an asymmetric key")
		x.fails(kmsapi.InvalidKeyUsageException, root, east, "GenerateMac",
			with(with(key, "Message", "eA=="), "MacAlgorithm", "HMAC_SHA_256"), "with the KeyUsage GENERATE_VERIFY_MAC")
		x.fails(kmsapi.InvalidArnException, root, east, "DisableKey", object{"KeyId": "alias/a"}, "does not take an alias")
		x.fails(kmsapi.AccessDeniedException, endpoint.DevelopmentKey(""), west, "DescribeKey",
			object{"KeyId": strings.Replace(x.key, east, west, 1)}, "not replicated.*allow kms:DescribeKey")

		id := x.kms("", root, west, "DisableKey", key)("id")
		x.fails(kmsapi.DisabledException, root, west, "Encrypt", encrypt, "was Disabled in eu-west-1. DisableKey caused.*"+id)
		x.fails(kmsapi.DisabledException, root, east, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "EnableKey in eu-west-1")
		x.kms("", root, west, "ScheduleKeyDeletion", key)
		x.wantExplained("", "cause: .*was Disabled in eu-west-1. DisableKey caused")
		x.fails(invalidState, root, west, "Encrypt", encrypt, "ScheduleKeyDeletion caused.*Call CancelKeyDeletion")
		x.kms("", root, west, "CancelKeyDeletion", key)
		x.fails(kmsapi.DisabledException, root, west, "Encrypt", encrypt, "CancelKeyDeletion caused")

		external := object{"KeyId": x.kms("", root, east, "CreateKey", object{"Origin": "EXTERNAL"})("KeyMetadata.KeyId")}
		x.fails(invalidState, root, east, "ReEncrypt",
			object{"CiphertextBlob": x.blob, "SourceEncryptionContext": object{"app": "shop"}, "DestinationKeyId": external["KeyId"]},
			"was PendingImport.*CreateKey caused.*ImportKeyMaterial")
		single := object{"KeyId": x.kms("", root, east, "CreateKey", object{"Description": "single"})("KeyMetadata.KeyId")}
		x.fails(unsupported, root, east, "ReplicateKey", with(single, "ReplicaRegion", west), "created without MultiRegion")
	})
}

// TestExplainReEncrypt checks that each next step names the parameters of ReEncrypt, which has two keys.
func TestExplainReEncrypt(t *testing.T) {
	withExplainer(t, func(x explainer) {
		const invalid = kmsapi.InvalidCiphertextException
		in := object{"CiphertextBlob": x.blob, "DestinationKeyId": x.key}
		x.fails(invalid, root, east, "ReEncrypt", in, "Send the same SourceEncryptionContext")

		rsa := x.kms("", root, east, "CreateKey", object{"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"})
		foreign := with(in, "CiphertextBlob", make([]byte, 256))
		x.fails(invalid, root, east, "ReEncrypt", foreign, "set SourceKeyId and SourceEncryptionAlgorithm")
		x.fails(invalid, root, east, "ReEncrypt", with(foreign, "SourceKeyId", rsa("KeyMetadata.KeyId")),
			"Set SourceEncryptionAlgorithm")

		in["SourceEncryptionContext"] = object{"app": "shop"}
		remote := x.kms("", root, west, "CreateKey", object{})("KeyMetadata.Arn")
		x.fails(kmsapi.NotFoundException, root, east, "ReEncrypt", with(in, "DestinationKeyId", remote),
			"both keys in one Region.*Decrypt.*Encrypt in eu-west-1")
		x.fails(kmsapi.NotFoundException, root, east, "ReEncrypt", with(in, "DestinationKeyId", path.Base(remote)),
			"both keys in one Region.*Decrypt.*Encrypt in eu-west-1")
	})
}

func TestExplainDenialsThatNoPolicyLifts(t *testing.T) {
	withExplainer(t, func(x explainer) {
		const denied = kmsapi.AccessDeniedException
		x.fails(denied, endpoint.DevelopmentKey(""), east, "DisableKey", object{"KeyId": x.key},
			"never works on a key of another account.*next: Use the credentials of account 111122223333")
		x.fails(denied, endpoint.DevelopmentKey(""), east, "ListAliases", object{"KeyId": x.key},
			"never works on a key of another account.*next: Use the credentials of account 111122223333")
		x.fails(denied, root, east, "Encrypt", object{"KeyId": "alias/aws/s3", "Plaintext": "eA=="},
			"is an AWS managed key.*next: Use a key that you create with CreateKey")
	})
}

func TestExplainAuthentication(t *testing.T) {
	withExplainer(t, func(x explainer) {
		const unknown, wrong = kmsapi.UnrecognizedClientException, kmsapi.InvalidSignatureException
		fails := func(code, id, secret, token, want string) {
			x.t.Helper()
			x.fails(code, aws.Credentials{AccessKeyID: id, SecretAccessKey: secret, SessionToken: token}, east, "ListKeys", object{}, want)
		}
		fails(unknown, "AKIAOTHER", "s", "", `"AKIAOTHER" is not in the identity file.*Use the access key test`)
		fails(unknown, "ASIAOTHER", "s", "t", "is temporary")
		fails(unknown, "test", "test", "t", "Unset AWS_SESSION_TOKEN")
		fails(wrong, "test", "other", "", "secret access key to test")
		fails(wrong, ann.AccessKeyID, "other", "", "secret access key to the one in the identity file")
		x.fails(wrong, root, "us-west-2", "ListKeys", object{}, `the Region "us-west-2"`)

		x.kms(kmsapi.UnknownOperationException, root, east, "Fly", object{})
		x.wantExplained("", "note: .*cause: .*X-Amz-Target")

		_, _ = x.sts().GetCallerIdentity(x.t.Context(), nil, func(o *sts.Options) {
			o.Credentials = credentials.NewStaticCredentialsProvider("AKIAOFSTS", "s", "")
		})
		x.kms(kmsapi.DryRunOperationException, root, east, "Encrypt", with(x.encryption(), "DryRun", true))
		x.wantExplained("", `^STS InvalidClientTokenId .*cause: .*"AKIAOFSTS"`)
	})
}
