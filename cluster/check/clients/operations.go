package clients

import (
	"errors"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file declares what each KMS operation reads, writes and may return. It follows AWS's API reference
// and its table of key states, and shares no code with the key engine, whose decisions it checks.

// An operation is one row of the table [operations].
type operation struct {
	names   naming
	accepts states // the key states in which it can succeed; 0 for any state of an existing key
	effect  effect // on the key state
	leaves  states // the key states that its response may report, if it is a write that reports one

	reads, writes property

	usage       string           // the key usage that it needs, if any
	symmetric   bool             // it needs a symmetric encryption key
	supports    func(*kind) bool // whether a kind of key supports it; nil for all
	primaryOnly bool             // a replica rejects it

	crossAccount bool // another account may call it
	// keyPolicy says how the policy of the key that it names decides whether the caller is authorized.
	keyPolicy authority

	// undeclared lists the errors that it returns although AWS's service model declares them neither for this
	// operation nor for all. keyengine/DESIGN.md gives the reasons.
	undeclared []string
	// opaque lists the errors that may be about another resource, or about a parameter that recordings omit.
	opaque []string
}

// A naming is the way in which a request identifies its key.
type naming uint8

const (
	noKey   naming = iota
	byID           // key ID or key ARN
	byAlias        // the same, or an alias name or alias ARN
)

// A property is a set of things that a response shows or a request changes, besides the key state. The
// effects create and replicate also give a key its first description, policy and tags.
type property uint16

const (
	keyID property = 1 << iota
	keyKind
	description
	keyPolicy
	tags
	grants
	aliases
	keyList
	keyStores
	rotationSettings
	currentMaterial
	rotationList
	importedMaterials
	regions // the primary and the replicas

	metadata         = keyID | keyKind | description | currentMaterial | regions
	sharedProperties = rotationSettings | currentMaterial | importedMaterials | regions
)

// An authority is the part that a key policy and the key's grants have in authorizing a request.
type authority uint8

const (
	sufficient authority = iota // they allow or deny it, given the caller's IAM policies
	necessary                   // they must allow it, but the operation has further checks
	irrelevant
)

// Key usages.
const (
	encryption    = "ENCRYPT_DECRYPT"
	signing       = "SIGN_VERIFY"
	macs          = "GENERATE_VERIFY_MAC"
	agreement     = "KEY_AGREEMENT"
	encapsulation = "ENCAPSULATE_DECAPSULATE"
)

// Lists of one error, for the table.
var (
	unsupported = []string{kmsapi.UnsupportedOperationException}
	notFound    = []string{kmsapi.NotFoundException}
	invalidARN  = []string{kmsapi.InvalidArnException}
	wrongUsage  = []string{kmsapi.InvalidKeyUsageException}
)

// operations has a row for each operation of the service model. It is read-only.
var operations = map[string]*operation{
	// The life cycle of a key.
	"CreateKey": {
		accepts: missing, effect: create, leaves: enabled | pendingImport, reads: metadata, primaryOnly: true,
		keyPolicy: irrelevant, undeclared: []string{kmsapi.AlreadyExistsException, kmsapi.KMSInvalidStateException},
	},
	"DescribeKey": {
		names: byAlias, reads: metadata, crossAccount: true, undeclared: []string{kmsapi.InvalidGrantTokenException},
	},
	"ListKeys":        {reads: keyList},
	"GetKeyLastUsage": {names: byID},
	"EnableKey":       {names: byID, accepts: enabled | disabled, effect: enable},
	"DisableKey":      {names: byID, accepts: enabled | disabled, effect: disable},
	"ScheduleKeyDeletion": {
		names: byID, accepts: existing &^ (deleting | updating), effect: schedule,
		leaves: scheduledInHistory | awaitingReplicas,
		reads:  keyID,
	},
	"CancelKeyDeletion":    {names: byID, accepts: deleting, effect: cancel, reads: keyID},
	"UpdateKeyDescription": {names: byID, accepts: existing &^ deleting, writes: description},

	// Cryptography. A request with a Recipient is unsupported unless the cluster has attestation roots.
	"Encrypt": cryptographic(operation{usage: encryption, reads: currentMaterial}),
	"Decrypt": cryptographic(operation{usage: encryption, undeclared: unsupported, opaque: wrongUsage}),
	"ReEncrypt": cryptographic(operation{
		usage: encryption, reads: currentMaterial, keyPolicy: necessary, opaque: wrongUsage,
	}),
	"GenerateDataKey":                     dataKey(operation{undeclared: unsupported}),
	"GenerateDataKeyWithoutPlaintext":     dataKey(operation{}),
	"GenerateDataKeyPair":                 dataKey(operation{supports: (*kind).isInKMS, opaque: unsupported}),
	"GenerateDataKeyPairWithoutPlaintext": dataKey(operation{supports: (*kind).isInKMS, opaque: unsupported}),

	"Sign":               cryptographic(operation{usage: signing, opaque: wrongUsage}),
	"Verify":             cryptographic(operation{usage: signing, opaque: wrongUsage}),
	"GenerateMac":        cryptographic(operation{usage: macs, opaque: wrongUsage}),
	"VerifyMac":          cryptographic(operation{usage: macs, opaque: wrongUsage}),
	"DeriveSharedSecret": cryptographic(operation{usage: agreement, undeclared: unsupported, opaque: wrongUsage}),
	"Encapsulate":        cryptographic(operation{usage: encapsulation, undeclared: unsupported, opaque: wrongUsage}),
	"Decapsulate":        cryptographic(operation{usage: encapsulation, undeclared: unsupported, opaque: wrongUsage}),
	"GetPublicKey": {
		names: byAlias, accepts: usable | disabled, reads: keyID, supports: (*kind).isAsymmetric, crossAccount: true,
	},
	"GenerateRandom": {reads: keyStores},

	// Aliases. The key that CreateAlias and UpdateAlias name is the new target.
	"CreateAlias": {names: byID, accepts: existing &^ deleting, writes: aliases, undeclared: invalidARN},
	"UpdateAlias": {
		names: byID, accepts: existing &^ deleting, writes: aliases, keyPolicy: necessary, undeclared: invalidARN,
		opaque: notFound,
	},
	"DeleteAlias": {writes: aliases},
	"ListAliases": {names: byID, reads: aliases, keyPolicy: irrelevant},

	// Policies, grants and tags.
	"PutKeyPolicy":    {names: byID, writes: keyPolicy},
	"GetKeyPolicy":    {names: byID, reads: keyPolicy},
	"ListKeyPolicies": {names: byID, undeclared: []string{kmsapi.InvalidMarkerException}},

	"CreateGrant":         {names: byID, accepts: usable, writes: grants, crossAccount: true, keyPolicy: necessary},
	"RevokeGrant":         {names: byID, writes: grants, crossAccount: true, opaque: notFound},
	"RetireGrant":         {names: byID, writes: grants, crossAccount: true, keyPolicy: irrelevant, opaque: notFound},
	"ListGrants":          {names: byID, reads: grants, crossAccount: true, keyPolicy: necessary},
	"ListRetirableGrants": {reads: grants},

	"TagResource":      {names: byID, accepts: existing &^ deleting, writes: tags},
	"UntagResource":    {names: byID, accepts: existing &^ deleting, writes: tags},
	"ListResourceTags": {names: byID, reads: tags},

	// Rotation.
	"EnableKeyRotation": {
		names: byID, accepts: usable, writes: rotationSettings, supports: (*kind).rotatesByItself, primaryOnly: true,
	},
	"DisableKeyRotation": {
		names: byID, accepts: usable, writes: rotationSettings, supports: (*kind).isGenerated, primaryOnly: true,
	},
	"RotateKeyOnDemand": {
		names: byID, accepts: enabled, reads: keyID, writes: currentMaterial, supports: (*kind).rotates,
		primaryOnly: true,
	},
	"GetKeyRotationStatus": {names: byID, reads: rotationSettings, supports: (*kind).isInKMS, crossAccount: true},
	"ListKeyRotations":     {names: byID, reads: rotationList, supports: (*kind).isInKMS},

	// Imported key material.
	"GetParametersForImport": {
		names: byID, accepts: enabled | disabled | pendingImport, reads: keyID, supports: (*kind).isImported,
		opaque: unsupported,
	},
	"ImportKeyMaterial": {
		names: byID, accepts: usable | disabled | pendingImport, effect: importMaterial, reads: keyID,
		writes: importedMaterials, supports: (*kind).isImported,
	},
	"DeleteImportedKeyMaterial": {
		names: byID, accepts: existing &^ (creating | updating), effect: deleteMaterial, reads: keyID,
		writes: importedMaterials, supports: (*kind).isImported,
		undeclared: []string{kmsapi.IncorrectKeyMaterialException},
	},

	// Multi-Region keys. The response of ReplicateKey describes the replica.
	"ReplicateKey": {
		names: byID, accepts: enabled, leaves: creating, reads: metadata, writes: regions,
		supports: (*kind).isMultiRegion, primaryOnly: true, keyPolicy: necessary,
	},
	"UpdatePrimaryRegion": {
		names: byID, accepts: usable, writes: regions, supports: (*kind).isMultiRegion, keyPolicy: necessary,
		undeclared: []string{kmsapi.LimitExceededException},
		opaque: []string{
			kmsapi.NotFoundException, kmsapi.DisabledException, kmsapi.KMSInvalidStateException,
			kmsapi.UnsupportedOperationException,
		},
	},

	// Custom key stores, which the checkers do not model.
	"CreateCustomKeyStore":     {writes: keyStores, undeclared: unsupported},
	"UpdateCustomKeyStore":     {writes: keyStores, undeclared: unsupported},
	"DeleteCustomKeyStore":     {writes: keyStores},
	"ConnectCustomKeyStore":    {writes: keyStores, undeclared: unsupported},
	"DisconnectCustomKeyStore": {writes: keyStores},
	"DescribeCustomKeyStores":  {reads: keyStores},
}

// cryptographic adds what all cryptographic operations with a key have in common.
func cryptographic(o operation) *operation {
	o.names = byAlias
	o.accepts = usable
	o.reads |= keyID
	o.crossAccount = true
	return &o
}

// dataKey adds what all operations that generate a data key have in common.
func dataKey(o operation) *operation {
	o.usage = encryption
	o.symmetric = true
	o.reads = currentMaterial
	return cryptographic(o)
}

// operationNamed returns the row of an operation. For one that a later release has added, it returns a row that
// reads and writes nothing.
func operationNamed(name string) *operation {
	if o := operations[name]; o != nil {
		return o
	}
	return &operation{keyPolicy: irrelevant}
}

// accepted returns the key states in which the operation can succeed.
func (o *operation) accepted() states {
	if o.accepts == 0 {
		return existing
	}
	return o.accepts
}

// CheckAccepts returns an error unless an operation can succeed on an existing key, given the state that the API shows
// for it and whether it is a primary. A single-Region key is its own primary.
func CheckAccepts(operation, state string, isPrimary bool) error {
	o := operationNamed(operation)
	switch {
	case o.accepted()&statesNamed(state) == 0:
		return errors.New("the key was " + state)
	case o.primaryOnly && !isPrimary:
		return errors.New("the key was a replica")
	}
	return nil
}

func (o *operation) shows(p property) bool   { return o.reads&p != 0 }
func (o *operation) changes(p property) bool { return o.writes&p != 0 }
func (o *operation) touches(p property) bool { return o.shows(p) || o.changes(p) }

// rejectsKinds reports whether an UnsupportedOperationException of the operation is about its key. A cryptographic
// operation can reject a Recipient before it looks for the key.
func (o *operation) rejectsKinds() bool { return o.supports != nil && o.usage == "" }

// commonErrors lists the errors that AWS documents for all operations. It is read-only.
var commonErrors = []string{
	kmsapi.AccessDeniedException, kmsapi.ExpiredTokenException, kmsapi.IncompleteSignatureException,
	kmsapi.InvalidSignatureException, kmsapi.MissingAuthenticationTokenException, kmsapi.NotAuthorizedException,
	kmsapi.SerializationException, kmsapi.ThrottlingException, kmsapi.UnknownOperationException,
	kmsapi.UnrecognizedClientException, kmsapi.ValidationException,
	"IncompleteSignature", "InternalFailure", "InvalidAction", "InvalidClientTokenId", "InvalidParameterCombination",
	"InvalidParameterValue", "InvalidQueryParameter", "MalformedHttpRequestException", "MalformedQueryString",
	"MissingAction", "MissingAuthenticationToken", "MissingParameter", "NotAuthorized", "OptInRequired",
	"RequestAbortedException", "RequestEntityTooLargeException", "RequestExpired", "RequestTimeoutException",
	"ServiceUnavailable", "ValidationError",
	"UnknownError", // what the Go SDK calls a response without an error code
}

// declares reports whether AWS's service model lists an error for the named operation.
func declares(name, code string) bool {
	model, known := kmsapi.Lookup(name)
	return known && slices.Contains(model.Errors, code)
}

// isOpaque reports whether the error of r may be about another resource than its key, or about a parameter that
// recordings omit.
func (r *request) isOpaque() bool {
	involvesNoReplica := r.key != nil && r.Code == kmsapi.NotFoundException && r.op.changes(regions) &&
		(!r.key.family.multi || r.Request.ToRegion == r.Region)
	return slices.Contains(r.op.opaque, r.Code) && !involvesNoReplica
}

// mayFailWith reports whether the operation of r can return the error of r.
func (r *request) mayFailWith() bool {
	if declares(r.Operation, r.Code) || slices.Contains(commonErrors, r.Code) {
		return true
	}
	// A custom key store reports the errors of its key manager, whichever operation ran into them.
	aboutStore := slices.ContainsFunc([]string{"CloudHsm", "CustomKeyStore", "Xks"}, func(prefix string) bool {
		return strings.HasPrefix(r.Code, prefix)
	})
	usesStore := r.op.touches(keyStores) || r.op.effect == create
	return (aboutStore && usesStore) || slices.Contains(r.op.undeclared, r.Code)
}
