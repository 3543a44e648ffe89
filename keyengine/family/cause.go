package family

import "fmt"

// Cause identifies why [Decide] rejected a client or operator command.
type Cause uint8

// Rejection causes. "The key" is the local Region's key; "the target" is the other Region that the
// command names.
const (
	NotFound       Cause = iota + 1 // the key does not exist in this Region, or is deleted
	AlreadyExists                   // Create of an existing key, or Replicate to a Region that has a member
	NotMultiRegion                  // the key is a single-Region key
	NotPrimary                      // the key is a replica
	StateDisabled
	StatePending       // PendingDeletion or PendingReplicaDeletion; see Rejection.State
	StatePendingImport // the key needs imported key material
	StateCreating      // the replica is Creating, or never received all its key material
	StateUpdating      // a handoff of the primary role is in progress
	NotPendingDeletion // CancelDeletion of a key that is not pending deletion
	NoReplica          // the target Region has no replica
	TargetIsSelf       // the target is the local Region
	TargetNotEnabled   // the target's replica is not Enabled; see Rejection.State
	RotationInProgress // another rotation is in progress, and they are not both on demand
	StateOrphan        // the key was removed from its family and only holds material for salvage
	StateHalted        // an invariant violation halted the key; see MemberState.Halted
	AlreadyPrimary     // ForcePromote of a key that is already the primary
	NotImportable      // the key's origin is not EXTERNAL
	MaterialKnown      // material imported as new is already associated with the key
	MaterialUnknown    // the key record does not list the material
	MaterialPending    // new material was imported while another is pending rotation
	NothingToRotate    // Rotate of an EXTERNAL key that has no pending material
	NotImportedByAll   // Rotate of an EXTERNAL key before every member imported the material
	StateSuspended     // the Region lost part of its log and is still recovering (rule R13)
)

// Rejection is the error that [Decide] returns when a client or operator command is not allowed.
type Rejection struct {
	Cause  Cause
	State  State  // the key state that prevents the command, or None
	Region string // the Region that State refers to; empty for the local Region
}

var causeTexts = [...]string{
	NotFound:           "the key does not exist",
	AlreadyExists:      "the key already exists",
	NotMultiRegion:     "the key is a single-Region key",
	NotPrimary:         "the key is not the primary",
	StateDisabled:      "the key is disabled",
	StatePending:       "the key is pending deletion",
	StatePendingImport: "the key is pending import",
	StateCreating:      "the key is being created",
	StateUpdating:      "the key is updating",
	NotPendingDeletion: "the key is not pending deletion",
	NoReplica:          "the target Region has no replica",
	TargetIsSelf:       "the target is the key's own Region",
	TargetNotEnabled:   "the replica in the target Region is not enabled",
	RotationInProgress: "a rotation is in progress",
	StateOrphan:        "the key was removed from its multi-Region key",
	StateHalted:        "the key is halted because a replication invariant was violated",
	AlreadyPrimary:     "the key is the primary already",
	NotImportable:      "the key's material is not imported",
	MaterialKnown:      "the key material is already associated with the key",
	MaterialUnknown:    "the key material is not associated with the key",
	MaterialPending:    "other key material is already pending rotation",
	NothingToRotate:    "no key material is pending rotation",
	NotImportedByAll:   "the pending key material has not been imported in every Region",
	StateSuspended:     "the Region was restored and is still waiting for other Regions to respond",
}

func (c Cause) String() string {
	if int(c) < len(causeTexts) && causeTexts[c] != "" {
		return causeTexts[c]
	}
	return fmt.Sprintf("Cause(%d)", uint8(c))
}

// Error describes the rejection for logs and tests. API clients get AWS's error texts instead.
func (r *Rejection) Error() string {
	switch {
	case r.Region != "":
		return fmt.Sprintf("%v (%s: %v)", r.Cause, r.Region, r.State)
	case r.State != None:
		return fmt.Sprintf("%v (%v)", r.Cause, r.State)
	}
	return r.Cause.String()
}
