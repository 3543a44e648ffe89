package audit

import "strings"

// recorded is the allowlist of request and response fields that appear in audit records. All other
// fields are withheld, including any that the service model adds later. Blobs, such as plaintexts,
// ciphertexts, signatures and key material, are never recorded.
//
// Grant tokens and key store passwords and credentials are deliberately absent, because they grant
// access.
const recorded = `
AWSAccountId AliasName Arn
BypassPolicyLockoutSafetyCheck
CloudHsmClusterId Constraints CreationDate CustomKeyStoreId CustomKeyStoreName CustomKeyStoreType CustomerMasterKeySpec CurrentKeyMaterialId
DeletionDate Description DestinationEncryptionAlgorithm DestinationEncryptionContext DestinationKeyId DestinationKeyMaterialId DryRun DryRunModifiers
Enabled EncapsulationAlgorithm EncapsulationAlgorithms EncryptionAlgorithm EncryptionAlgorithms EncryptionContext EncryptionContextEquals EncryptionContextSubset ExpirationModel
GrantId GranteePrincipal GranteeServicePrincipal
Id ImportType IncludeKeyMaterial
KeyAgreementAlgorithm KeyAgreementAlgorithms KeyId KeyManager KeyMaterialDescription KeyMaterialId KeyMetadata KeyPairSpec KeySpec KeyState KeyUsage
Limit
MacAlgorithm MacAlgorithms Marker MessageType MultiRegion MultiRegionConfiguration MultiRegionKeyType
Name NewCustomKeyStoreName NumberOfBytes
Operations Origin
PendingDeletionWindowInDays PendingWindowInDays Policy PolicyName PrimaryKey PrimaryRegion
Region ReplicaKeyMetadata ReplicaKeys ReplicaPolicy ReplicaRegion ReplicaTags ResourceOwners RetiringPrincipal
RetiringServicePrincipal RotationPeriodInDays
SigningAlgorithm SigningAlgorithms SourceArn SourceEncryptionAlgorithm SourceEncryptionContext SourceKeyId SourceKeyMaterialId
TagKey TagKeys TagValue Tags TargetKeyId
ValidTo
WrappingAlgorithm WrappingKeySpec
XksKeyConfiguration XksKeyId XksProxyConnectivity XksProxyUriEndpoint XksProxyUriPath XksProxyVpcEndpointServiceName
`

// recordedFields returns the allowlist of audit record fields as a set.
func recordedFields() map[string]bool {
	set := map[string]bool{}
	for name := range strings.FieldsSeq(recorded) {
		set[name] = true
	}
	return set
}
