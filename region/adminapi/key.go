package adminapi

import "github.com/meridian-kms/meridian/keyengine/kmsapi"

// KeyQuery selects a past state of a key. The zero value selects the current state.
type KeyQuery struct {
	Account  string // needed only if the key ID exists in several accounts
	Seq      uint64 // state as of this event log record
	AtMillis int64  // state as of this Region time, in Unix milliseconds
	Grants   bool   // also return OwnState.GrantList and OwnState.TagList
}

// KeyState is one Region's view of a key at a point in its event log. Times are Region time in RFC
// 3339 format.
type KeyState struct {
	Region string       `json:"region"`
	Seq    uint64       `json:"seq"`            // last applied record; 0 if none
	Time   string       `json:"time,omitempty"` // timestamp of record Seq
	Head   uint64       `json:"head"`           // sequence number of the newest record in the log
	KeyID  string       `json:"keyId"`
	Known  bool         `json:"known"` // false if the Region has no key record as of Seq
	Shared *SharedState `json:"shared,omitempty"`
	Own    *OwnState    `json:"own,omitempty"`
}

// SharedState is the versioned state of a multi-Region key that the primary replicates to all
// replicas. Two copies with the same version are identical.
type SharedState struct {
	Version     string         `json:"version"`
	Writer      string         `json:"writer"`
	Primary     string         `json:"primary"` // Region of the primary key
	Account     string         `json:"account"`
	MultiRegion bool           `json:"multiRegion"`
	Spec        string         `json:"spec"`
	Usage       string         `json:"usage"`
	Origin      string         `json:"origin"`
	Members     []ListedMember `json:"members"`
	Materials   []Material     `json:"materials"`
	Current     string         `json:"current,omitempty"` // ID of the key material used for encryption
	Pending     string         `json:"pending,omitempty"` // ID of the key material still being replicated
	Rotation    *Rotation      `json:"rotation,omitempty"`
	Handoff     string         `json:"handoff,omitempty"` // target Region of a pending primary handoff
	Ended       bool           `json:"ended,omitempty"`
}

// ListedMember describes the primary or replica of a multi-Region key in one Region.
type ListedMember struct {
	Region      string `json:"region"`
	Incarnation string `json:"inc"` // the key record version that added this member
	Gone        bool   `json:"gone,omitempty"`
	Fenced      bool   `json:"fenced,omitempty"`
}

// Material is the metadata of one key material.
type Material struct {
	ID        string `json:"id"`
	Number    uint32 `json:"number"`
	CreatedAt string `json:"createdAt"`
	RotatedAt string `json:"rotatedAt,omitempty"`
}

// Rotation is a key's automatic rotation schedule.
type Rotation struct {
	PeriodDays uint16 `json:"periodDays"`
	NextAt     string `json:"nextAt"`
}

// OwnState is the Region-local state of a key, as opposed to its replicated [SharedState].
type OwnState struct {
	Role string `json:"role"` // PRIMARY, REPLICA, SINGLE (single-Region key) or ORPHAN
	// ReportedRole is the role that DescribeKey reports, if a handoff makes that differ from Role.
	ReportedRole  string     `json:"reportedRole,omitempty"`
	State         string     `json:"state"`
	Complete      bool       `json:"complete"` // this Region has held every key material at some point
	Incarnation   string     `json:"inc"`
	StatusVersion uint64     `json:"sv"` // of the latest report to the primary
	Held          []string   `json:"held"`
	Imports       []Imported `json:"imports,omitempty"`
	// Response to a primary handoff: ready, or refused with a reason.
	Handoff         string           `json:"handoff,omitempty"`
	DeletionAt      string           `json:"deletionAt,omitempty"`
	WindowDays      uint16           `json:"windowDays,omitempty"`
	Halted          string           `json:"halted,omitempty"`
	AwaitedRegions  []string         `json:"awaits,omitempty"` // must respond before recovery completes
	CreatedAt       string           `json:"createdAt,omitempty"`
	Description     string           `json:"description,omitempty"`
	Policy          string           `json:"policy,omitempty"`
	Tags            []string         `json:"tags,omitempty"` // key=value
	Aliases         []string         `json:"aliases,omitempty"`
	Grants          uint64           `json:"grants"`
	ReplicaStatuses []ReplicaStatus  `json:"knows,omitempty"` // only on the primary
	Obligations     []PendingMessage `json:"owes,omitempty"`
	Handoffs        []HandoffRecord  `json:"handovers,omitempty"` // those known to this Region
	// GrantList holds the first 100 grants in ID order. It is set only for [KeyQuery.Grants].
	GrantList []kmsapi.GrantListEntry `json:"grantList,omitempty"`
	// TagList holds the tags with key and value apart, since both may contain "=". It is set only for
	// [KeyQuery.Grants] and by [Client.KeysWithTags].
	TagList []kmsapi.Tag `json:"tagList,omitempty"`
}

// Imported describes key material that was imported into this Region.
type Imported struct {
	ID      string `json:"id"`
	ValidTo string `json:"validTo,omitempty"`
}

// ReplicaStatus is the latest report that a replica key sent to its primary about its own state.
type ReplicaStatus struct {
	From          string `json:"from"`
	Incarnation   string `json:"inc"`
	StatusVersion uint64 `json:"sv"`
	State         string `json:"state"`
	Applied       string `json:"applied"`         // key record version that the replica has applied
	Held          int    `json:"held"`            // number of key materials that the replica holds
	Ready         uint32 `json:"ready,omitempty"` // the handoff attempt to which the replica consents, or 0
}

// PendingMessage is a replication message that is resent until the peer Region acknowledges it.
type PendingMessage struct {
	To   string `json:"to"`
	Kind string `json:"what"` // "record", "status" or "question"
}

// HandoffRecord describes one transfer of a key's primary role between Regions.
type HandoffRecord struct {
	Epoch uint32 `json:"epoch"`
	From  string `json:"from"`
	To    string `json:"to"`
}

// KeyListing is one line of a Region's key listing: a key or, on the last line, a summary. Keys omit
// their policy, tags and grants. They include aliases only if the request has the query parameter
// all=1.
type KeyListing struct {
	Key *KeyState `json:"key,omitempty"`
	// ReturnedAt is [keyengine.View.ReturnedAt] for Key. Only [Client.MultiRegionKeys] sets it.
	ReturnedAt int64 `json:"returnedAt,omitempty"`
	// NewReplicas lists the Regions whose settings the key record still carries. Only [Client.MultiRegionKeys] sets it.
	NewReplicas []string        `json:"newReplicas,omitempty"`
	Summary     *ListingSummary `json:"rest,omitempty"`
}

// ListingSummary is the last line of a Region's key listing.
type ListingSummary struct {
	Region       string `json:"region"`
	TimeMillis   int64  `json:"timeMillis"`        // Region time
	SingleRegion int    `json:"singleRegion"`      // number of single-Region keys
	Omitted      int    `json:"omitted,omitempty"` // number of keys after [KeyFilter.First]
}
