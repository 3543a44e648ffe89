package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Event is a state change recorded in the Region's log. Only this package can implement it. Package
// eventlog/codec defines each event's type number and encoding.
type Event interface{ evolve(s state) }

// Events that change state that is not replicated to other Regions. They carry the resulting
// values, so Evolve applies them without validation.
type (
	// KeyCreated sets a new key's unreplicated properties, such as its policy and tags. The command
	// that creates the key emits it after the FamilyEvent for the creation.
	KeyCreated struct {
		Account string `cbor:"1,keyasint"`
		KeyID   string `cbor:"2,keyasint"`
		Key     Key    `cbor:"3,keyasint"`
	}
	// MaterialsWrapped records which wrapping key (leaf of the key hierarchy) encrypts each new key
	// material at rest.
	MaterialsWrapped struct {
		Account   string        `cbor:"1,keyasint"`
		KeyID     string        `cbor:"2,keyasint"`
		Materials []NewMaterial `cbor:"3,keyasint"`
	}
	// PolicyPut replaces a key's policy.
	PolicyPut struct {
		Account   string       `cbor:"1,keyasint"`
		KeyID     string       `cbor:"2,keyasint"`
		Policy    string       `cbor:"3,keyasint"`
		PolicyIDs []Identified `cbor:"4,keyasint,omitempty"`
	}
	// TagsChanged replaces all of a key's tags. Tags is sorted by tag key.
	TagsChanged struct {
		Account string       `cbor:"1,keyasint"`
		KeyID   string       `cbor:"2,keyasint"`
		Tags    []family.Tag `cbor:"3,keyasint"`
	}
	// AliasCreated records a new alias for a key.
	AliasCreated struct {
		Account string `cbor:"1,keyasint"`
		Name    string `cbor:"2,keyasint"` // "alias/…"
		KeyID   string `cbor:"3,keyasint"`
		At      int64  `cbor:"4,keyasint"`
	}
	// AliasUpdated points an alias at another key.
	AliasUpdated struct {
		Account string `cbor:"1,keyasint"`
		Name    string `cbor:"2,keyasint"`
		KeyID   string `cbor:"3,keyasint"`
		At      int64  `cbor:"4,keyasint"`
	}
	// AliasDeleted records the deletion of an alias.
	AliasDeleted struct {
		Account string `cbor:"1,keyasint"`
		Name    string `cbor:"2,keyasint"`
	}
	// PeerSeen records the highest life that another Region has announced.
	PeerSeen struct {
		Region string `cbor:"1,keyasint"`
		Life   uint64 `cbor:"2,keyasint"`
	}
	// SealingKeyAdvanced records the rotation of the key that other Regions use to encrypt key
	// material for this Region.
	SealingKeyAdvanced struct {
		Step uint64 `cbor:"1,keyasint"`
	}
)

// FamilyEvent wraps a lifecycle or replication event from package family with the key it applies
// to.
type FamilyEvent struct {
	Ref   Ref
	Event family.Event
}

// state is the writable state to which events are applied.
type state struct {
	rows.Writer
	place Place
}

// Evolve applies e to the state in w. It cannot fail and does no validation, because a committed
// event must always apply.
func Evolve(w rows.Writer, p Place, e Event) { e.evolve(state{w, p}) }
