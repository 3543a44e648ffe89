package throttle

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// MaxBytes is the size limit of a profile file.
const MaxBytes = 64 << 10

// maxRate is the highest configurable rate, in requests per second.
const maxRate = 1e6

// A Profile maps quotas to requests per second, per account and Region. A missing quota is
// unlimited, and a rate of 0 rejects every request.
type Profile map[Quota]float64

// A Quota names a rate limit: a shared cryptographic quota, a data key pair spec or an operation.
type Quota string

// Shared quotas for cryptographic operations. Other operations use their own name as the quota.
const (
	Symmetric Quota = "symmetric" // includes HMAC and GenerateRandom
	RSA       Quota = "rsa"
	ECC       Quota = "ecc"
	SM2       Quota = "sm2" // counted as ECC unless the profile sets it explicitly
	MLDSA     Quota = "ml-dsa"
	MLKEM     Quota = "ml-kem"
	// CustomKeyStore replaces Symmetric for keys in a custom key store, and applies per store.
	CustomKeyStore Quota = "custom-key-store"
)

// Quotas that all data key pair specs of one algorithm share.
const (
	mldsaPairs Quota = "GenerateDataKeyPair/ML_DSA"
	mlkemPairs Quota = "GenerateDataKeyPair/ML_KEM"
)

// pairQuota returns the quota for generating data key pairs of the given spec.
func pairQuota(spec kmsapi.DataKeyPairSpec) Quota {
	switch {
	case strings.HasPrefix(string(spec), "ML_DSA"):
		return mldsaPairs
	case strings.HasPrefix(string(spec), "ML_KEM"):
		return mlkemPairs
	}
	return Quota("GenerateDataKeyPair/" + string(spec))
}

// AWS returns the quotas that AWS documents for a Region.
func AWS(region string) Profile {
	p := Profile{
		Symmetric:      symmetricRate(region),
		RSA:            1000,
		ECC:            1000,
		MLDSA:          1000,
		MLKEM:          1000,
		CustomKeyStore: 1800,
		mlkemPairs:     100,
		mldsaPairs:     100, // AWS's rate is unknown, so this is ML-KEM's
	}

	operationsByRate := map[float64]string{
		1: "GetParametersForImport",
		5: `CancelKeyDeletion ConnectCustomKeyStore CreateAlias CreateCustomKeyStore CreateKey DeleteCustomKeyStore
			DescribeCustomKeyStores DisableKey DisableKeyRotation DisconnectCustomKeyStore EnableKey GetKeyLastUsage
			ReplicateKey RotateKeyOnDemand UntagResource UpdateAlias UpdateCustomKeyStore UpdateKeyDescription
			UpdatePrimaryRegion`,
		10: "TagResource",
		15: "DeleteAlias DeleteImportedKeyMaterial EnableKeyRotation ImportKeyMaterial PutKeyPolicy " +
			"ScheduleKeyDeletion",
		50:   "CreateGrant RetireGrant RevokeGrant",
		100:  "ListGrants ListKeyPolicies ListKeyRotations ListRetirableGrants",
		500:  "ListAliases ListKeys",
		1000: "GetKeyPolicy GetKeyRotationStatus",
		2000: "DescribeKey GetPublicKey ListResourceTags",
	}
	for rate, names := range operationsByRate {
		for name := range strings.FieldsSeq(names) {
			p[Quota(name)] = rate
		}
	}

	pairRates := map[kmsapi.DataKeyPairSpec]float64{
		kmsapi.DataKeyPairSpecEccNistP256:         100,
		kmsapi.DataKeyPairSpecEccNistP384:         100,
		kmsapi.DataKeyPairSpecEccNistP521:         100,
		kmsapi.DataKeyPairSpecEccSecgP256k1:       100,
		kmsapi.DataKeyPairSpecEccNistEdwards25519: 100,
		kmsapi.DataKeyPairSpecSm2:                 25,
		kmsapi.DataKeyPairSpecRsa2048:             20,
		kmsapi.DataKeyPairSpecRsa3072:             4,
		kmsapi.DataKeyPairSpecRsa4096:             1,
	}
	for spec, rate := range pairRates {
		p[pairQuota(spec)] = rate
	}
	return p
}

// symmetricRate returns the AWS quota for symmetric operations, which varies by Region.
func symmetricRate(region string) float64 {
	switch region {
	case "us-east-1", "us-west-2", "eu-west-1":
		return 100_000
	case "us-east-2", "ap-southeast-1", "ap-southeast-2", "ap-northeast-1", "eu-central-1", "eu-west-2":
		return 20_000
	}
	return 10_000
}

// Parse parses a YAML profile:
//
//	base: aws          # or off: quotas not listed below are unlimited
//	rates:             # requests per second, per account and Region
//	  symmetric: 100
//	  CreateKey: 0.5
func Parse(text []byte, region string) (Profile, error) {
	base, rates, err := ParseRates(text)
	if err != nil || base == "off" {
		return rates, err
	}
	quotas := AWS(region)
	maps.Copy(quotas, rates)
	return quotas, nil
}

// ParseRates is like [Parse], but returns the profile as written: its base, "aws" or "off", and its own rates.
func ParseRates(text []byte) (base string, rates Profile, err error) {
	r := new(strictyaml.Reader) // collects the file's problems, which r.Err returns
	root, err := r.Open(text, MaxBytes)
	if err != nil {
		return "", nil, err
	}
	rates = Profile{}
	awsQuotas := AWS("")             // all Regions have the same names
	maxEntries := len(awsQuotas) + 1 // and SM2
	r.Fields(root, "the file", strictyaml.Members{
		"base": r.Text(&base),
		"rates": r.Pairs("rates", maxEntries, func(n *yaml.Node, name, value string) {
			rate, err := strconv.ParseFloat(value, 64)
			if err != nil || math.IsNaN(rate) || rate < 0 || rate > maxRate {
				r.Fail(n, "the rate of %q must be between 0 and %d requests per second", name, int(maxRate))
				return
			}
			// SM2 is missing from awsQuotas because it shares the ECC quota, unless a profile sets it.
			if _, ok := awsQuotas[Quota(name)]; !ok && Quota(name) != SM2 {
				r.Fail(n, "unknown quota %q; valid quotas are %s", name, names(awsQuotas))
			}
			rates[Quota(name)] = rate
		}),
	})
	if err := r.Err(); err != nil {
		return "", nil, err
	}
	base = cmp.Or(base, "off")
	if base != "aws" && base != "off" {
		return "", nil, fmt.Errorf("invalid base %q; use aws or off", base)
	}
	return base, rates, nil
}

func names(p Profile) string {
	var all []string
	for q := range p {
		all = append(all, string(q))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
