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
func (ex explainer) fails(code string, as aws.Credentials, region, operation string, in object, want string) {
	ex.t.Helper()
	time.Sleep(time.Second) // other Regions' past states are selected by time
	ex.kms(code, as, region, operation, in)
	ex.wantExplained("", "^"+operation+" .*cause: .*"+want)
}

func with(in object, name string, value any) object {
	in = maps.Clone(in)
	in[name] = value
	return in
}

func TestExplainCiphertexts(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const invalid = kmsapi.InvalidCiphertextException
		raw, err := base64.StdEncoding.DecodeString(ex.blob)
		kmstest.OK(ex.t, err)
		for blob, want := range map[string]string{
			ex.blob:                  "encoded twice: it is the base64",
			hex.EncodeToString(raw):  "encoded twice: it is the hexadecimal",
			`b'MK\x01\x01`:           "Python bytes",
			string(raw[:40]):         "its 40 bytes are too few",
			"\x00\x80" + string(raw): "Other bytes precede",
			"a secret":               `\(8 bytes\) is not one of Meridian's`,
			string(raw) + "x":        `decrypt with the encryption context {"app":"shop"}.* altered`,
		} {
			ex.fails(invalid, root, east, "Decrypt", with(ex.decryption(), "CiphertextBlob", []byte(blob)), want)
			if text := ex.want("GET /explain", "", http.StatusOK, ""); strings.Contains(text, "a secret") {
				ex.t.Errorf("the explanation has the blob's bytes: %s", text)
			}
		}
		ex.fails(invalid, root, east, "Decrypt", object{"CiphertextBlob": ex.blob},
			`decrypt with no encryption context.* same\. The key's latest encryptions had the encryption context {"app":"shop"}\.\n`)
		ex.fails(invalid, root, east, "ReEncrypt",
			object{"CiphertextBlob": ex.blob, "DestinationKeyId": ex.key, "SourceEncryptionContext": object{"app": "bank"}},
			`decrypt with the encryption context {"app":"bank"}`)

		ex.fails(kmsapi.AccessDeniedException, root, west, "Decrypt", ex.decryption(),
			"was in us-east-1, but the request was for eu-west-1.*Call ReplicateKey in us-east-1")
		ex.kms("", root, east, "ReplicateKey", object{"KeyId": ex.key, "ReplicaRegion": west})
		ex.fails(kmsapi.IncorrectKeyException, root, west, "Decrypt", with(ex.decryption(), "KeyId", ex.key),
			"only their own ARN.*Pass "+strings.Replace(ex.key, east, west, 1))

		other := ex.kms("", root, east, "CreateKey", object{})("KeyMetadata.KeyId")
		ex.kms("", root, east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": ex.key})
		update := ex.kms("", root, east, "UpdateAlias", object{"AliasName": "alias/a", "TargetKeyId": other})("id")
		ex.fails(kmsapi.IncorrectKeyException, root, east, "Decrypt", with(ex.decryption(), "KeyId", "alias/a"),
			"pointed to another key.*"+update+".*Pass "+ex.key)
	})
}

func TestExplainMissingKeys(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		missing := func(as aws.Credentials, region, name, want string) {
			ex.t.Helper()
			ex.fails(kmsapi.NotFoundException, as, region, "DescribeKey", object{"KeyId": name}, want)
		}
		id, otherAccount := path.Base(ex.key), endpoint.DevelopmentKey("444455556666")
		single := ex.kms("", root, east, "CreateKey", object{})("KeyMetadata.KeyId")
		ex.kms("", root, east, "CreateAlias", object{"AliasName": "alias/orders", "TargetKeyId": ex.key})

		missing(root, west, "alias/orders", "is in us-east-1, but the request was for eu-west-1.*CreateAlias in eu-west-1")
		missing(root, west, "alias/none", `has no alias/none in any Region\.`)
		missing(root, east, "orders", "Write alias/orders")
		missing(root, east, id+" ", "is not a key ID")
		missing(otherAccount, east, "alias/orders", "is in account 111122223333")
		missing(otherAccount, east, id, "is in account 111122223333.*pass "+ex.key)
		missing(root, east, "mrk-"+strings.Repeat("0", 32), `had no key mrk-0+ in any Region\.`)
		missing(root, west, single, "single-Region key")
		missing(root, west, id, "Call ReplicateKey in us-east-1 with the ReplicaRegion eu-west-1")
		missing(root, west, ex.key, "The ARN names us-east-1.*has no replica now")
		ex.fails(kmsapi.NotFoundException, root, east, "UpdateAlias", object{"AliasName": "alias/none", "TargetKeyId": id},
			"has no alias/none")

		ex.want("POST /replication/pause", `{"region": "`+west+`"}`, http.StatusNoContent, "")
		ex.kms("", root, east, "ReplicateKey", object{"KeyId": ex.key, "ReplicaRegion": west})
		missing(root, west, id, "the replica had not arrived")
		ex.want("POST /replication/resume", `{"region": "`+west+`"}`, http.StatusNoContent, "")
		time.Sleep(10 * time.Second)
		ex.wantExplained("", "cause: .*the replica had not arrived")
		missing(root, west, ex.key, "Pass "+strings.Replace(ex.key, east, west, 1))

		deletion := ex.kms("", root, east, "DeleteAlias", object{"AliasName": "alias/orders"})("id")
		missing(root, east, "alias/orders", "deleted by DeleteAlias.*"+deletion)
		ex.kms("", root, east, "ScheduleKeyDeletion", object{"KeyId": single, "PendingWindowInDays": 7})
		ex.want("POST /clock/advance", `{"by": "8d"}`, http.StatusOK, "")
		missing(root, east, single, "had been deleted in us-east-1.*KeyDeleted")
	})
}

func TestExplainStatesAndRoles(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const unsupported, invalidState = kmsapi.UnsupportedOperationException, kmsapi.KMSInvalidStateException
		key := object{"KeyId": path.Base(ex.key)}
		encrypt := with(key, "Plaintext", "eA==")
		ex.fails(kmsapi.ValidationException, root, east, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "Call ReplicateKey first")
		ex.kms("", root, east, "ReplicateKey", with(key, "ReplicaRegion", west))
		ex.fails(kmsapi.AlreadyExistsException, root, east, "ReplicateKey", with(key, "ReplicaRegion", west), "Use the key in eu-west-1")
		ex.fails(unsupported, root, west, "EnableKeyRotation", key, "was a replica in eu-west-1.*Send the request to us-east-1")
		ex.fails(invalidState, root, west, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "Send the request to us-east-1")
		ex.fails(kmsapi.NotFoundException, root, west, "EnableKeyRotation", object{"KeyId": ex.key}, "to the primary's Region")
		ex.fails(unsupported, root, east, "GetPublicKey", key, "SYMMETRIC_DEFAULT.*Use an asymmetric key")
		ex.fails(kmsapi.InvalidKeyUsageException, root, east, "GenerateMac",
			with(with(key, "Message", "eA=="), "MacAlgorithm", "HMAC_SHA_256"), "with the KeyUsage GENERATE_VERIFY_MAC")
		ex.fails(kmsapi.InvalidArnException, root, east, "DisableKey", object{"KeyId": "alias/a"}, "does not take an alias")
		ex.fails(kmsapi.AccessDeniedException, endpoint.DevelopmentKey(""), west, "DescribeKey",
			object{"KeyId": strings.Replace(ex.key, east, west, 1)}, "not replicated.*allow kms:DescribeKey")

		id := ex.kms("", root, west, "DisableKey", key)("id")
		ex.fails(kmsapi.DisabledException, root, west, "Encrypt", encrypt, "was Disabled in eu-west-1. DisableKey caused.*"+id)
		ex.fails(kmsapi.DisabledException, root, east, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "EnableKey in eu-west-1")
		ex.kms("", root, west, "ScheduleKeyDeletion", key)
		ex.wantExplained("", "cause: .*was Disabled in eu-west-1. DisableKey caused")
		ex.fails(invalidState, root, west, "Encrypt", encrypt, "ScheduleKeyDeletion caused.*Call CancelKeyDeletion")
		ex.kms("", root, west, "CancelKeyDeletion", key)
		ex.fails(kmsapi.DisabledException, root, west, "Encrypt", encrypt, "CancelKeyDeletion caused")

		external := object{"KeyId": ex.kms("", root, east, "CreateKey", object{"Origin": "EXTERNAL"})("KeyMetadata.KeyId")}
		ex.fails(invalidState, root, east, "ReEncrypt",
			object{"CiphertextBlob": ex.blob, "SourceEncryptionContext": object{"app": "shop"}, "DestinationKeyId": external["KeyId"]},
			"was PendingImport.*CreateKey caused.*ImportKeyMaterial")
		single := object{"KeyId": ex.kms("", root, east, "CreateKey", object{"Description": "single"})("KeyMetadata.KeyId")}
		ex.fails(unsupported, root, east, "ReplicateKey", with(single, "ReplicaRegion", west), "created without MultiRegion")
	})
}

// TestExplainReEncrypt checks that each next step names the parameters of ReEncrypt, which has two keys.
func TestExplainReEncrypt(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const invalid = kmsapi.InvalidCiphertextException
		in := object{"CiphertextBlob": ex.blob, "DestinationKeyId": ex.key}
		ex.fails(invalid, root, east, "ReEncrypt", in, "Send the same SourceEncryptionContext")

		rsa := ex.kms("", root, east, "CreateKey", object{"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"})
		foreign := with(in, "CiphertextBlob", make([]byte, 256))
		ex.fails(invalid, root, east, "ReEncrypt", foreign, "set SourceKeyId and SourceEncryptionAlgorithm")
		ex.fails(invalid, root, east, "ReEncrypt", with(foreign, "SourceKeyId", rsa("KeyMetadata.KeyId")),
			"Set SourceEncryptionAlgorithm")

		in["SourceEncryptionContext"] = object{"app": "shop"}
		remote := ex.kms("", root, west, "CreateKey", object{})("KeyMetadata.Arn")
		ex.fails(kmsapi.NotFoundException, root, east, "ReEncrypt", with(in, "DestinationKeyId", remote),
			"both keys in one Region.*Decrypt.*Encrypt in eu-west-1")
		ex.fails(kmsapi.NotFoundException, root, east, "ReEncrypt", with(in, "DestinationKeyId", path.Base(remote)),
			"both keys in one Region.*Decrypt.*Encrypt in eu-west-1")
	})
}

func TestExplainDenialsThatNoPolicyLifts(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const denied = kmsapi.AccessDeniedException
		ex.fails(denied, endpoint.DevelopmentKey(""), east, "DisableKey", object{"KeyId": ex.key},
			"never works on a key of another account.*next: Use the credentials of account 111122223333")
		ex.fails(denied, endpoint.DevelopmentKey(""), east, "ListAliases", object{"KeyId": ex.key},
			"never works on a key of another account.*next: Use the credentials of account 111122223333")
		ex.fails(denied, root, east, "Encrypt", object{"KeyId": "alias/aws/s3", "Plaintext": "eA=="},
			"is an AWS managed key.*next: Use a key that you create with CreateKey")
	})
}

func TestExplainAuthentication(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const unknown, wrong = kmsapi.UnrecognizedClientException, kmsapi.InvalidSignatureException
		fails := func(code, id, secret, token, want string) {
			ex.t.Helper()
			ex.fails(code, aws.Credentials{AccessKeyID: id, SecretAccessKey: secret, SessionToken: token}, east, "ListKeys", object{}, want)
		}
		fails(unknown, "AKIAOTHER", "s", "", `"AKIAOTHER" is not in the identity file.*Use the access key test`)
		fails(unknown, "ASIAOTHER", "s", "t", "is temporary")
		fails(unknown, "test", "test", "t", "Unset AWS_SESSION_TOKEN")
		fails(wrong, "test", "other", "", "secret access key to test")
		fails(wrong, ann.AccessKeyID, "other", "", "secret access key to the one in the identity file")
		ex.fails(wrong, root, "us-west-2", "ListKeys", object{}, `the Region "us-west-2"`)

		ex.kms(kmsapi.UnknownOperationException, root, east, "Fly", object{})
		ex.wantExplained("", "note: .*cause: .*X-Amz-Target")

		_, _ = ex.sts().GetCallerIdentity(ex.t.Context(), nil, func(o *sts.Options) {
			o.Credentials = credentials.NewStaticCredentialsProvider("AKIAOFSTS", "s", "")
		})
		ex.kms(kmsapi.DryRunOperationException, root, east, "Encrypt", with(ex.encryption(), "DryRun", true))
		ex.wantExplained("", `^STS InvalidClientTokenId .*cause: .*"AKIAOFSTS"`)
	})
}
