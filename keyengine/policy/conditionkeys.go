package policy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// supportedKeys holds the condition keys that Meridian sets for KMS requests, in lower case. Any
// other key is absent from every request. docs/access.md lists the keys that AWS has besides.
var supportedKeys = strings.Fields(strings.ToLower(`
	aws:PrincipalAccount aws:PrincipalArn aws:PrincipalIsAWSService aws:PrincipalOrgID aws:PrincipalOrgPaths
	aws:PrincipalServiceName aws:PrincipalServiceNamesList aws:PrincipalType aws:userid aws:username
	aws:MultiFactorAuthPresent aws:SourceIdentity aws:TokenIssueTime sts:RoleSessionName
	aws:ResourceAccount aws:ResourceOrgID aws:ResourceOrgPaths
	aws:CalledVia aws:CalledViaFirst aws:CalledViaLast aws:ViaAWSService aws:ViaAWSMCPService
	aws:CurrentTime aws:EpochTime aws:RequestedRegion aws:SecureTransport aws:SourceIp aws:TagKeys aws:UserAgent
	aws:SourceAccount aws:SourceArn aws:SourceOrgID aws:SourceOrgPaths iam:AWSServiceName

	kms:BypassPolicyLockoutSafetyCheck kms:CallerAccount kms:CustomerMasterKeySpec kms:CustomerMasterKeyUsage
	kms:DataKeyPairSpec kms:EncapsulationAlgorithm kms:EncryptionAlgorithm kms:EncryptionContextKeys
	kms:ExpirationModel kms:GrantConstraintSourceArn kms:GrantConstraintType kms:GrantIsForAWSResource
	kms:GrantOperations kms:GranteePrincipal kms:GranteeServicePrincipal kms:KeyAgreementAlgorithm kms:KeyOrigin
	kms:KeySpec kms:KeyUsage kms:MacAlgorithm kms:MessageType kms:MultiRegion kms:MultiRegionKeyType kms:PolicyName
	kms:PrimaryRegion kms:ReEncryptOnSameKey kms:RecipientAttestation:ImageSha384 kms:ReplicaRegion kms:RequestAlias
	kms:ResourceAliases kms:RetiringPrincipal kms:RetiringServicePrincipal kms:RotationPeriodInDays
	kms:ScheduleKeyDeletionPendingWindowInDays kms:SigningAlgorithm kms:TrailingDaysWithoutKeyUsage kms:ValidTo
	kms:ViaService kms:WrappingAlgorithm kms:WrappingKeySpec`))

var (
	// supportedFamilies matches the supported condition keys that end in a name or a number.
	supportedFamilies = regexp.MustCompile(
		`^(aws:(principal|request|resource)tag/|kms:encryptioncontext:|kms:recipientattestation:(nitrotpm)?pcr\d+$)`,
	)
	// variableKey captures the condition key of a policy variable.
	variableKey = regexp.MustCompile(`\$\{([^},:]+:[^},]+)`)
)

// UnsupportedKeys returns up to [MaxNear] condition keys that the policy uses but Meridian never
// sets, including misspelled ones.
func (d *Document) UnsupportedKeys() (keys []string) {
	for i := range d.Statements {
		for _, key := range d.Statements[i].unsupportedKeys() {
			keys = appendKey(keys, key)
		}
	}
	return keys
}

// unsupportedKeys returns the unsupported keys in the statement's conditions and policy variables.
func (s *Statement) unsupportedKeys() []string {
	var keys []string
	values := slices.Concat(s.Resources, s.NotResources)
	for _, c := range s.Conditions {
		keys = append(keys, c.Key)
		values = append(values, c.Values...)
	}
	return slices.DeleteFunc(append(keys, variablesIn(values)...), SupportsKey)
}

// SupportsKey reports whether Meridian sets a condition key in the requests to which it applies.
func SupportsKey(key string) bool {
	key = strings.ToLower(key)
	return slices.Contains(supportedKeys, key) || supportedFamilies.MatchString(key)
}

// variablesIn returns the condition keys of the policy variables in values.
func variablesIn(values []string) (keys []string) {
	for _, value := range values {
		for _, match := range variableKey.FindAllStringSubmatch(value, -1) {
			keys = append(keys, strings.TrimSpace(match[1]))
		}
	}
	return keys
}

// appendKey appends a condition key to a list, unless the list has it or is full.
func appendKey(keys []string, key string) []string {
	listed := slices.ContainsFunc(keys, func(other string) bool { return strings.EqualFold(other, key) })
	if listed || len(keys) == MaxNear {
		return keys
	}
	return append(keys, key)
}

// CheckConditions rejects the conditions that AWS forbids in a new key policy. It is not part of
// [Parse], because stored policies may have such conditions. The error has a location and wraps the
// API error.
func (d *Document) CheckConditions() error {
	for i := range d.Statements {
		s := &d.Statements[i]
		for _, c := range s.Conditions {
			if message := c.forbidden(); message != "" {
				return s.located(i, keyPolicyError(message))
			}
		}
	}
	return nil
}

// forbidden returns AWS's message if a key policy must not have the condition, and "" otherwise.
func (c *Condition) forbidden() string {
	const overlyPermissive = "OverlyPermissiveCondition: Using the ForAllValues set operator with a single-valued " +
		"condition key matches requests without the specified %[1]s or with an unspecified %[1]s. To fix, " +
		"remove ForAllValues."
	key := strings.ToLower(c.Key)
	name, _, _ := strings.Cut(key, "/")
	forAll := strings.HasPrefix(c.Operator, "ForAllValues:")
	switch {
	case name == "aws:resourcetag", name == "kms:resourcetag", name == "kms:resourcealiases":
		return "These condition keys are not permitted in a key policy: aws:ResourceTag, kms:ResourceTag, " +
			"kms:ResourceAliases"
	case forAll && strings.HasPrefix(key, "kms:encryptioncontext:"):
		return fmt.Sprintf(overlyPermissive, "encryption context")
	case forAll && name == "aws:requesttag":
		return fmt.Sprintf(overlyPermissive, "tag")
	}
	return ""
}
