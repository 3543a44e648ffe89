package logevent

// Type is the name of an event's type. docs/events.md describes each.
type Type string

// The types of event that concern only one Region.
const (
	KeyCreated             Type = "KeyCreated"
	MaterialsWrapped       Type = "MaterialsWrapped"
	DescriptionUpdated     Type = "DescriptionUpdated"
	PolicyPut              Type = "PolicyPut"
	TagsChanged            Type = "TagsChanged"
	AliasCreated           Type = "AliasCreated"
	AliasUpdated           Type = "AliasUpdated"
	AliasDeleted           Type = "AliasDeleted"
	PeerSeen               Type = "PeerSeen"
	SealingKeyAdvanced     Type = "SealingKeyAdvanced"
	ClockAdvanced          Type = "ClockAdvanced"
	GrantCreated           Type = "GrantCreated"
	GrantRetired           Type = "GrantRetired"
	GrantRevoked           Type = "GrantRevoked"
	KeyUsed                Type = "KeyUsed"
	LifeBegun              Type = "LifeBegun"
	LevelRaised            Type = "LevelRaised"
	PeerLevelSeen          Type = "PeerLevelSeen"
	KeyMaterialDestroyed   Type = "KeyMaterialDestroyed"
	LeavesPassed           Type = "LeavesPassed"
	CustomStoreCreated     Type = "CustomStoreCreated"
	CustomStoreUpdated     Type = "CustomStoreUpdated"
	StoreConnectionChanged Type = "StoreConnectionChanged"
	CustomStoreDeleted     Type = "CustomStoreDeleted"
)

// The types of event of the key state machine and the replication protocol.
const (
	FamilyCreated          Type = "FamilyCreated"
	ReplicaAdded           Type = "ReplicaAdded"
	ReplicaReported        Type = "ReplicaReported"
	MemberGone             Type = "MemberGone"
	MemberFenced           Type = "MemberFenced"
	HandoffBegun           Type = "HandoffBegun"
	HandoffAborted         Type = "HandoffAborted"
	PrimaryRelinquished    Type = "PrimaryRelinquished"
	PrimaryTaken           Type = "PrimaryTaken"
	PrimaryForced          Type = "PrimaryForced"
	RotationStarted        Type = "RotationStarted"
	RotationActivated      Type = "RotationActivated"
	RotationSet            Type = "RotationSet"
	MaterialSalvaged       Type = "MaterialSalvaged"
	StatusReceived         Type = "StatusReceived"
	RecordAccepted         Type = "RecordAccepted"
	ReplicaCreated         Type = "ReplicaCreated"
	ReplicaRefused         Type = "ReplicaRefused"
	ReplicaCompleted       Type = "ReplicaCompleted"
	MaterialImported       Type = "MaterialImported"
	Frozen                 Type = "Frozen"
	Thawed                 Type = "Thawed"
	HandoffRefused         Type = "HandoffRefused"
	KeyEnabled             Type = "KeyEnabled"
	KeyDisabled            Type = "KeyDisabled"
	DeletionScheduled      Type = "DeletionScheduled"
	ReplicaDeletionAwaited Type = "ReplicaDeletionAwaited"
	DeletionCancelled      Type = "DeletionCancelled"
	KeyDeleted             Type = "KeyDeleted"
	Orphaned               Type = "Orphaned"
	OrphanReleased         Type = "OrphanReleased"
	StatusAdvanced         Type = "StatusAdvanced"
	AlarmRaised            Type = "AlarmRaised"
	MaterialAdded          Type = "MaterialAdded"
	MaterialRemoved        Type = "MaterialRemoved"
	MaterialPlaced         Type = "MaterialPlaced"
	MaterialErased         Type = "MaterialErased"
	ImportAwaited          Type = "ImportAwaited"
	PrimaryResumed         Type = "PrimaryResumed"
	FamilyEnded            Type = "FamilyEnded"
	FamilySuspended        Type = "FamilySuspended"
	PeerHeard              Type = "PeerHeard"
	FamilyResumed          Type = "FamilyResumed"
	Returned               Type = "Returned"
	RotationAbandoned      Type = "RotationAbandoned"
	MaterialDescribed      Type = "MaterialDescribed"
)

// AppliesRemoteRecord reports whether events of type t store a key record that arrived from another Region.
// Any other event that has a key record wrote it.
func (t Type) AppliesRemoteRecord() bool {
	switch t {
	case RecordAccepted, ReplicaCreated, ReplicaRefused, Orphaned, Returned:
		return true
	}
	return false
}
