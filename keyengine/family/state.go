package family

import "fmt"

// State is a member's key state. The API's Updating state is stored separately, in
// [MemberState.Updating].
type State uint8

// Key states. The numeric values are stored and must not change.
const (
	None State = iota
	Creating
	Enabled
	Disabled
	PendingImport
	PendingDeletion
	PendingReplicaDeletion
	Deleted // tombstone: the key record is kept forever, without key material
)

var stateNames = [...]string{
	"None", "Creating", "Enabled", "Disabled", "PendingImport", "PendingDeletion", "PendingReplicaDeletion", "Deleted",
}

func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// stateSet is a bit set of key states, with an extra bit for Updating.
type stateSet uint16

const (
	onCreating stateSet = 1 << Creating
	onEnabled  stateSet = 1 << Enabled
	onDisabled stateSet = 1 << Disabled
	onImport   stateSet = 1 << PendingImport
	onDeletion stateSet = 1<<PendingDeletion | 1<<PendingReplicaDeletion
	onUpdating stateSet = 1 << 15
)

// rejectedIn returns the key states in which an API or operator operation is rejected (rule R10).
// Operations that are not listed are allowed in every state.
func rejectedIn(op string) stateSet {
	switch op {
	case "Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
		"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext", "Sign", "Verify", "GenerateMac", "VerifyMac",
		"DeriveSharedSecret", "Encapsulate", "Decapsulate",
		"CreateGrant", "UpdatePrimaryRegion", "EnableKeyRotation", "DisableKeyRotation":
		return onDisabled | onDeletion | onImport | onCreating
	case "GetPublicKey": // AWS's table allows PendingImport, but AWS rejects it
		return onDeletion | onImport | onCreating
	case "ReplicateKey", "RotateKeyOnDemand":
		return onDisabled | onDeletion | onImport | onCreating | onUpdating
	case "EnableKey", "DisableKey":
		return onDeletion | onImport | onCreating | onUpdating
	case "ForcePromote":
		return onDeletion | onImport | onCreating
	case "ScheduleKeyDeletion":
		return onDeletion | onUpdating
	case "GetParametersForImport":
		return onDeletion | onCreating | onUpdating
	case "ImportKeyMaterial":
		return onDeletion | onCreating
	case "DeleteImportedKeyMaterial":
		return onCreating | onUpdating
	case "CreateAlias", "UpdateAlias", "TagResource", "UntagResource", "UpdateKeyDescription":
		return onDeletion
	case "CancelKeyDeletion":
		return onEnabled | onDisabled | onImport | onCreating
	}
	return 0
}

// Allows returns a [*Rejection] if the key does not exist or its state forbids operation op, such
// as "Encrypt", and nil otherwise.
func (s *MemberState) Allows(op string) error {
	if err := s.mustExist(); err != nil {
		return err
	}
	switch rejected := rejectedIn(op); {
	case rejected&(1<<s.State) != 0 && op == "CancelKeyDeletion":
		return &Rejection{Cause: NotPendingDeletion, State: s.State}
	case rejected&(1<<s.State) != 0:
		return &Rejection{Cause: CauseOf(s.State), State: s.State}
	case rejected&onUpdating != 0 && s.Updating:
		return reject(StateUpdating)
	}
	return nil
}

func (s *MemberState) mustExist() error {
	switch {
	case s.Orphan:
		return reject(StateOrphan)
	case !s.Live():
		return reject(NotFound)
	}
	return nil
}

// CauseOf returns the rejection cause for an operation that key state s forbids, or 0 if s has no
// cause of its own.
func CauseOf(s State) Cause {
	switch s {
	case Creating:
		return StateCreating
	case Disabled:
		return StateDisabled
	case PendingImport:
		return StatePendingImport
	case PendingDeletion, PendingReplicaDeletion:
		return StatePending
	}
	return 0
}
