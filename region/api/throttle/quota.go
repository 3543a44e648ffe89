package throttle

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// QuotasOf returns the quotas that a request counts against. It infers the key type from the
// requested algorithm, which is safe because a mismatched algorithm is rejected later. second is
// set only for a ReEncrypt between different key types.
func QuotasOf(op *kmsapi.Operation, in kmsapi.Input) (first, second Quota) {
	encryption := func(field string) Quota {
		return encryptionQuota(kmsapi.Member[*kmsapi.EncryptionAlgorithmSpec](in, field))
	}
	switch op.Name {
	case "Encrypt", "Decrypt":
		return encryption("EncryptionAlgorithm"), ""
	case "ReEncrypt":
		first = encryption("SourceEncryptionAlgorithm")
		second = encryption("DestinationEncryptionAlgorithm")
		if second == first {
			second = ""
		}
		return first, second
	case "Sign", "Verify":
		return signingQuota(kmsapi.Member[*kmsapi.SigningAlgorithmSpec](in, "SigningAlgorithm")), ""
	case "DeriveSharedSecret":
		return ECC, ""
	case "Encapsulate", "Decapsulate":
		return MLKEM, ""
	case "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext":
		return optionalPairQuota(kmsapi.Member[*kmsapi.DataKeyPairSpec](in, "KeyPairSpec")), ""
	}
	if op.Kind == kmsapi.DataPlane {
		return Symmetric, ""
	}
	return Quota(op.Name), ""
}

func encryptionQuota(s *kmsapi.EncryptionAlgorithmSpec) Quota {
	switch {
	case s == nil, *s == kmsapi.EncryptionAlgorithmSpecSymmetricDefault:
		return Symmetric
	case *s == kmsapi.EncryptionAlgorithmSpecSm2pke:
		return SM2
	}
	return RSA
}

func signingQuota(s *kmsapi.SigningAlgorithmSpec) Quota {
	switch {
	case s == nil:
		return RSA // unreachable for validated requests
	case strings.HasPrefix(string(*s), "RSASSA"):
		return RSA
	case strings.HasPrefix(string(*s), "ML_DSA"):
		return MLDSA
	case *s == kmsapi.SigningAlgorithmSpecSm2dsa:
		return SM2
	}
	return ECC
}

func optionalPairQuota(spec *kmsapi.DataKeyPairSpec) Quota {
	if spec == nil {
		return pairQuota("") // unreachable for validated requests
	}
	return pairQuota(*spec)
}
