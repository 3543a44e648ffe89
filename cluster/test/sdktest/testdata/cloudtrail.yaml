# The shape of CloudTrail's record of each successful KMS operation and service event.
#
# source names a page under https://docs.aws.amazon.com/kms/latest/developerguide/. Every row was
# compared with the 2026 edition, as copied in https://github.com/c2hans/aws-docs. That edition has no
# page for the rows with NO SOURCE. It still has many old examples, so these rules apply:
# - The page logging-using-cloudtrail lists the operations that have had responseElements.keyId since
#   December 2022. A source with * has an older example without that field, and is not in that list
#   either. Records of 2025 show the field for RetireGrant (Amazon DataZone's guide) and PutKeyPolicy
#   (https://github.com/panther-labs/panther-analysis, aws_resource_made_public.yml). The other three
#   have no source for it. RotateKey is in the list, but its examples of 2025 lack the field.
# - ct-rotatekeyondemand has a key ID in responseElements. Meridian records the ARN that it returns.
# - Examples of 2014 have an empty list of resources. Later ones, and Meridian, omit the field. No source
#   shows ListAliases with a KeyId.
# - Dates in the examples look like "May 21, 2025, 5:47:45 AM". Meridian writes RFC 3339, following
#   later recordings.
#
# ct-decrypt describes the fields of custom key stores for all cryptographic operations, and
# ct-nitro-enclave the field recipient. ct-delete-key also has backingKeysDeletionStatus, which Meridian
# omits: only the leader learns whether the HSM deleted the key, and every node writes this record.
#
# requestParameters is null after a denial and if KeyId names no key, as in the records of February 2025
# in https://github.com/adanalvarez/TrailDiscover, events/KMS. Meridian lists the key of a denied request
# in resources, which has no source.
#
# request lists fields that requestParameters must be able to show. The other lists are complete.
# resources lists the possible contents, in order; every key is in the Region that logs the event.

CancelKeyDeletion:
  source: ct-cancel-key-deletion
  request: [keyId]
  response: [keyId]
  resources: [key]

ConnectCustomKeyStore:
  source: ct-connect-keystore
  request: [customKeyStoreId]
  additional: [customKeyStoreName, clusterId]
  resources: [none]

CreateAlias:
  source: ct-createalias
  request: [aliasName, targetKeyId]
  response: [keyId]
  resources: [key alias]

CreateCustomKeyStore:
  source: ct-create-keystore
  request: [customKeyStoreName, clusterId]
  response: [customKeyStoreId]
  resources: [none]

CreateGrant:
  source: ct-creategrant
  request: [keyId, constraints, operations, granteePrincipal, granteeServicePrincipal,
    retiringServicePrincipal]
  response: [grantId, keyId]
  resources: [key]

CreateKey:
  source: ct-createkey
  request: [description, origin, keySpec, customerMasterKeySpec,
    keyUsage, bypassPolicyLockoutSafetyCheck, customKeyStoreId, xksKeyId]
  response: [keyMetadata]
  additional: [backingKey]
  resources: [key]

Decapsulate:
  source: ct-decapsulate
  request: [keyId, encapsulationAlgorithm]
  resources: [key]

Decrypt:
  source: ct-decrypt
  request: [keyId, encryptionAlgorithm, encryptionContext]
  additional: [keyMaterialId, customKeyStoreId, xksKeyId, backingKeyId, recipient]
  resources: [key]

DeleteAlias:
  source: ct-deletealias
  request: [aliasName]
  response: [keyId]
  resources: [alias key]

DeleteCustomKeyStore:
  source: ct-delete-keystore
  request: [customKeyStoreId]
  additional: [customKeyStoreName, clusterId]
  resources: [none]

DeleteImportedKeyMaterial:
  source: ct-deleteimportedkeymaterial
  request: [keyId, keyMaterialId]
  response: [keyId, keyMaterialId]
  resources: [key]

DeriveSharedSecret:
  source: ct-nitro-enclave
  request: [keyId, publicKey, keyAgreementAlgorithm]
  additional: [recipient]
  resources: [key]

DescribeCustomKeyStores:
  source: ct-describe-keystores
  request: [customKeyStoreId]
  resources: [none]

DescribeKey:
  source: ct-describekey
  request: [keyId]
  resources: [key]

DisableKey:
  source: ct-disablekey
  request: [keyId]
  response: [keyId]
  resources: [key]

DisableKeyRotation:
  source: ct-disable-key-rotation *
  request: [keyId]
  response: [keyId]
  resources: [key]

DisconnectCustomKeyStore:
  source: ct-disconnect-keystore
  request: [customKeyStoreId]
  additional: [customKeyStoreName, clusterId]
  resources: [none]

EnableKey:
  source: ct-enablekey
  request: [keyId]
  response: [keyId]
  resources: [key]

EnableKeyRotation:
  source: ct-enablekeyrotation
  request: [keyId, rotationPeriodInDays]
  response: [keyId]
  resources: [key]

Encapsulate:
  source: ct-encapsulate
  request: [keyId, encapsulationAlgorithm]
  resources: [key]

Encrypt:
  source: ct-encrypt
  request: [keyId, encryptionAlgorithm, encryptionContext]
  additional: [keyMaterialId, customKeyStoreId, xksKeyId, backingKeyId]
  resources: [key]

GenerateDataKey:
  source: ct-generatedatakey
  request: [keyId, keySpec, numberOfBytes, encryptionContext]
  additional: [keyMaterialId, recipient]
  resources: [key]

GenerateDataKeyPair:
  source: ct-generatedatakeypair
  request: [keyId, keyPairSpec, encryptionContext]
  additional: [keyMaterialId, recipient]
  resources: [key]

GenerateDataKeyPairWithoutPlaintext:
  source: ct-generatedatakeypairwithoutplaintext
  request: [keyId, keyPairSpec, encryptionContext]
  additional: [keyMaterialId]
  resources: [key]

GenerateDataKeyWithoutPlaintext:
  source: ct-generatedatakeyplaintext
  request: [keyId, keySpec, encryptionContext]
  additional: [keyMaterialId]
  resources: [key]

GenerateMac:
  source: ct-generatemac
  request: [keyId, macAlgorithm]
  resources: [key]

GenerateRandom:
  source: ct-generaterandom
  additional: [recipient, customKeyStoreId]
  resources: [none]

GetKeyLastUsage:
  source: ct-getkeylastusage
  request: [keyId]
  resources: [key]

GetKeyPolicy:
  source: ct-getkeypolicy
  request: [keyId, policyName]
  resources: [key]

GetKeyRotationStatus:
  source: ct-getkeyrotationstatus
  request: [keyId]
  resources: [key]

GetParametersForImport:
  source: ct-getparametersforimport
  request: [keyId, wrappingAlgorithm, wrappingKeySpec]
  resources: [key]

GetPublicKey:
  source: NO SOURCE
  request: [keyId]
  resources: [key]

ImportKeyMaterial:
  source: ct-importkeymaterial
  request: [keyId, validTo, expirationModel, importType, keyMaterialDescription]
  response: [keyId, keyMaterialId]
  resources: [key]

ListAliases:
  source: ct-listaliases
  request: [limit, marker]
  resources: [none, key]

ListGrants:
  source: ct-listgrants
  request: [keyId, limit, marker]
  resources: [key]

ListKeyPolicies:
  source: NO SOURCE
  request: [keyId]
  resources: [key]

ListKeyRotations:
  source: ct-listkeyrotations
  request: [keyId, includeKeyMaterial]
  resources: [key]

ListKeys:
  source: NO SOURCE
  request: [limit, marker]
  resources: [none]

ListResourceTags:
  source: NO SOURCE
  request: [keyId]
  resources: [key]

ListRetirableGrants:
  source: NO SOURCE
  request: [retiringPrincipal]
  resources: [none]

PutKeyPolicy:
  source: ct-put-key-policy *
  request: [keyId, policyName, policy, bypassPolicyLockoutSafetyCheck]
  response: [keyId]
  resources: [key]

ReEncrypt:
  source: ct-reencrypt
  request: [sourceEncryptionAlgorithm, sourceEncryptionContext, destinationKeyId,
    destinationEncryptionAlgorithm, destinationEncryptionContext]
  additional: [sourceKeyMaterialId, destinationKeyMaterialId]
  resources: [key key]

ReplicateKey:
  source: ct-replicate-key
  request: [keyId, replicaRegion, description, bypassPolicyLockoutSafetyCheck]
  response: [replicaKeyMetadata, replicaPolicy, replicaTags]
  resources: [key]

RetireGrant:
  source: ct-retire-grant *
  response: [keyId]
  additional: [grantId]
  resources: [key]

RevokeGrant:
  source: ct-revoke-grant *
  request: [keyId, grantId]
  response: [keyId]
  resources: [key]

RotateKeyOnDemand:
  source: ct-rotatekeyondemand
  request: [keyId]
  response: [keyId]
  resources: [key]

ScheduleKeyDeletion:
  source: ct-schedule-key-deletion
  request: [keyId, pendingWindowInDays]
  response: [keyId, keyState, deletionDate, pendingWindowInDays]
  additional: [customKeyStoreId, clusterId, backingKeys]
  resources: [key]

Sign:
  source: ct-sign
  request: [keyId, messageType, signingAlgorithm]
  resources: [key]

TagResource:
  source: ct-tagresource
  request: [keyId, tags]
  response: [keyId]
  resources: [key]

UntagResource:
  source: ct-untagresource
  request: [keyId, tagKeys]
  response: [keyId]
  resources: [key]

UpdateAlias:
  source: ct-updatealias
  request: [aliasName, targetKeyId]
  response: [keyId]
  resources: [alias key]

UpdateCustomKeyStore:
  source: ct-update-keystore
  request: [customKeyStoreId, clusterId]
  additional: [customKeyStoreName, clusterId]
  resources: [none]

UpdateKeyDescription:
  source: ct-update-key-description *
  request: [keyId, description]
  response: [keyId]
  resources: [key]

UpdatePrimaryRegion:
  source: ct-update-primary-region
  request: [keyId, primaryRegion]
  response: [keyId]
  resources: [none, key]

Verify:
  source: ct-verify
  request: [keyId, messageType, signingAlgorithm]
  resources: [key]

VerifyMac:
  source: ct-verifymac
  request: [keyId, macAlgorithm]
  resources: [key]

DeleteExpiredKeyMaterial:
  source: ct-deleteexpiredkeymaterial
  details: [keyId, keyMaterialId]
  resources: [key]

DeleteKey:
  source: ct-delete-key
  response: [keyId]
  additional: [customKeyStoreId, clusterId, backingKeys]
  resources: [key]

RotateKey:
  source: ct-rotatekey
  details: [rotationType, keyOrigin, previousKeyMaterialId, currentKeyMaterialId, keyId]
  resources: [key]

SynchronizeMultiRegionKey:
  source: ct-synchronize-multi-region-key
  response: [keyId]
  resources: [key]
