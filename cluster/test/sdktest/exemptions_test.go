package sdktest

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// rule exempts some error codes of some operations from the coverage check, with a reason.
type rule struct {
	codes      []string // without the "Exception" suffix
	operations []string // nil means all operations
	why        string
	used       bool
}

type rules []*rule

// reason returns why an operation cannot return an error code, or "" if no rule matches.
func (r rules) reason(p pair) string {
	for _, rule := range r {
		if slices.Contains(rule.codes, strings.TrimSuffix(p.code, "Exception")) &&
			(rule.operations == nil || slices.Contains(rule.operations, p.operation)) {
			rule.used = true
			return rule.why
		}
	}
	return ""
}

// storeOperations returns the names of the custom key store operations.
func storeOperations() (names []string) {
	for op := range kmsapi.Operations() {
		if strings.Contains(op.Name, "CustomKeyStore") {
			names = append(names, op.Name)
		}
	}
	return names
}

// withTokens returns all operations except RetireGrant, which uses its grant token to identify a
// grant instead of for authorization.
func withTokens() (names []string) {
	for op := range kmsapi.Operations() {
		if op.Name != "RetireGrant" {
			names = append(names, op.Name)
		}
	}
	return names
}

// impossibleErrors lists the declared errors that the suite cannot trigger. The first matching rule
// applies.
func impossibleErrors() rules {
	return rules{
		{codes: []string{"KeyUnavailable"}, why: "key material is stored in the log record that creates it; a node that has not applied the record returns KMSInternalException"},
		{codes: []string{"DependencyTimeout"}, operations: nonRSAOperations(), why: "only RSA key generation can time out this way; a Region that does not respond in time causes KMSInternalException"},
		{codes: []string{"KMSInvalidState"}, operations: []string{
			"DeleteAlias", "GetKeyPolicy", "GetKeyRotationStatus", "ListGrants", "ListKeyPolicies", "ListKeyRotations",
			"PutKeyPolicy", "RetireGrant", "RevokeGrant",
		}, why: "the table of key states allows the operation in every state"},
		{codes: []string{"InvalidGrantToken"}, operations: withTokens(), why: "an invalid grant token is ignored"},
		{codes: []string{"LimitExceeded"}, operations: []string{"EnableKey"}, why: "no quota counts enabled keys"},
		{codes: []string{"LimitExceeded"}, operations: []string{"TagResource"}, why: "AWS returns TagException for too many tags"},
		{codes: []string{"InvalidArn"}, operations: []string{"DescribeKey", "GetPublicKey"}, why: "AWS returns NotFoundException for a malformed ARN"},
		{codes: []string{"LimitExceeded"}, operations: []string{"CreateGrant"}, why: "the quota is 50,000 grants; the key engine's tests cover it"},
		{codes: []string{"Disabled"}, operations: []string{"GetPublicKey"}, why: "the operation succeeds on a disabled key"},
		{codes: []string{"InvalidKeyUsage"}, operations: []string{"GetPublicKey"}, why: "a key without a public key causes UnsupportedOperationException, whatever its usage"},
		{codes: []string{"UnsupportedOperation"}, operations: []string{"PutKeyPolicy"}, why: "an invalid policy name causes ValidationException"},
		{codes: []string{"CloudHsmClusterNotActive"}, operations: storeOperations(), why: "simulated HSM clusters are initialized on creation"},
	}
}

// nonRSAOperations returns the operations that never wait for RSA key generation.
func nonRSAOperations() (names []string) {
	for op := range kmsapi.Operations() {
		switch op.Name {
		case "CreateKey", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext", "GetParametersForImport":
		default:
			names = append(names, op.Name)
		}
	}
	return names
}

// exemption excludes an operation, field or enum value from the coverage check.
type exemption struct {
	what, name string // a name ending in * matches by prefix
	why        string
	used       bool
}

type exemptions []*exemption

// match marks the exemption for name as used and returns its reason, or "" if there is none.
func (list exemptions) match(what, name string) string {
	for _, e := range list {
		start, all := strings.CutSuffix(e.name, "*")
		if e.what == what && (e.name == name || all && strings.HasPrefix(name, start)) {
			e.used = true
			return e.why
		}
	}
	return ""
}

// coverageExemptions lists the fields and enum values that the suite does not cover.
func coverageExemptions() exemptions {
	const (
		operation, given, seen, value = "operation never succeeded", "input field never set", "output field never returned", "enum value never used"
		unpublished                   = "the SDK does not have this field"
		onePolicy                     = "a key has one policy, so the list is never truncated"
	)
	var table exemptions
	for _, name := range []string{
		"CreateGrant", "Decrypt", "GetPublicKey", "Sign", "Verify", "GenerateMac", "VerifyMac", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
	} {
		table = append(table, &exemption{what: seen, name: name + ".KeyOrigin", why: unpublished})
	}
	return append(table, []*exemption{
		{what: seen, name: "ListGrants.GrantCount", why: unpublished},
		{what: seen, name: "ListRetirableGrants.GrantCount", why: unpublished},
		{what: seen, name: "ReEncrypt.SourceKeyOrigin", why: unpublished},
		{what: seen, name: "ReEncrypt.DestinationKeyOrigin", why: unpublished},
		{what: given, name: "ListKeyPolicies.Marker", why: onePolicy},
		{what: seen, name: "ListKeyPolicies.NextMarker", why: onePolicy},
		{what: seen, name: "ListKeyPolicies.Truncated", why: onePolicy},
		{what: value, name: "AlgorithmSpec=RSAES_PKCS1_V1_5", why: "AWS no longer supports this algorithm"},
	}...)
}
