// Package logevent decodes the events that a node's admin API serves as JSON. All views of the event log share it.
//
// Package codec produces that JSON for display, so it cannot be decoded into the key engine's own types. It may
// also come from a node of another release, with other types and fields.
package logevent

import (
	"encoding/json"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// KeyMaterialMessage is the name that views give to a replication message that brings a Region the key material of
// a key record that it has already committed.
const KeyMaterialMessage = "key material"

// Data is the union of the fields that views read from any type of event. A field that the event lacks is zero.
type Data struct {
	Type Type `json:"-"`

	Record    *Record
	Status    *Status
	SV        uint64 // the number of the replica's next status
	State     string // a key state
	Region    string // a peer
	Reason    string
	Attempt   uint32 // of a handoff
	Materials []any  // key material IDs, or objects in MaterialsWrapped

	// Deletion.
	WindowDays int
	At         int64 // Unix milliseconds

	// Aliases.
	Account string
	Name    string

	// Recovery.
	Awaits    []string // the Regions that have yet to respond
	Lost      bool     // the peer was declared lost instead of responding
	Life      uint64
	Overruled string // the version of the key record that a forced promotion discarded; "0.0" means none

	// Custom key stores.
	Key        struct{ StoreID string }
	Ref        struct{ Account, ID string }
	Connection struct{ State, Failure string }

	// Region time.
	OffsetMillis int64
	TargetMillis int64
}

// Record is a key record: the versioned state that a primary shares with its replicas.
type Record struct {
	Version   string
	Writer    string // the Region that wrote this version
	Primary   string
	Multi     bool
	Origin    string
	Members   []Member
	Current   string // key material ID
	Pending   string // key material ID
	Materials []struct{ ID, Description string }
	Rotation  struct {
		Enabled    bool
		PeriodDays int
	}
	Handoff struct { // zero unless the primary is moving
		To        string
		Announced bool // DescribeKey already reports the new roles
	}
}

// Member is a Region that a key record lists.
type Member struct {
	Region string
	Gone   bool
}

// Status is a replica's report of its own state to the primary.
type Status struct {
	From    string
	SV      uint64
	State   string // the stored state, which is never Updating
	Applied string // the version of the replica's key record
	Ready   uint32 // the handoff attempt to which the replica consents, or 0
}

// Decode returns the type and the data of e. It skips data that it cannot read, so that a view can still describe
// the event by its type.
func Decode(e *adminapi.Event) Data {
	data := Data{Type: Type(e.Type)}
	_ = json.Unmarshal(e.Data, &data)
	return data
}

// HandoffTarget returns the Region to which the event's key record moves the primary, or "".
func (d *Data) HandoffTarget() string {
	if d.Record == nil {
		return ""
	}
	return d.Record.Handoff.To
}
