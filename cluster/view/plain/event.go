package plain

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/view/timeline"
)

// Narrator turns events into sentences and headings. It tracks pending replica creations, so that it can
// link each completion to its request. The zero value is ready to use.
type Narrator struct {
	pending map[[2]string]timeline.Origin // ReplicaAdded events of pending replicas, by key ID and destination Region
	records map[[3]string]*keyRecord      // latest record of each multi-Region key, by keyInRegion
}

// maxPendingReplicas bounds the Narrator's memory: beyond this many pending replicas, it forgets
// them all.
const maxPendingReplicas = 10000

// keyRecord holds the fields of a key record, the state that a primary replicates, that a client can observe.
type keyRecord struct {
	Multi     bool        `json:"multi"`
	Primary   string      `json:"primary"`
	Members   []keyMember `json:"members"`
	Current   string      `json:"current"` // key material ID
	Materials []struct {
		ID          string `json:"id"`
		Description string `json:"description"`
	} `json:"materials"`
	Rotation struct {
		Enabled    bool `json:"enabled"`
		PeriodDays int  `json:"periodDays"`
	} `json:"rotation"`
	Handoff *struct {
		To string `json:"to"`
	} `json:"handoff"`
}

type keyMember struct {
	Region string `json:"region"`
	Gone   bool   `json:"gone"`
}

// payload holds the fields of an event's JSON data that the sentences and headings use.
type payload struct {
	Record     *keyRecord `json:"record"`
	State      string     `json:"state"`
	Region     string     `json:"region"`
	Reason     string     `json:"reason"`
	WindowDays int        `json:"windowDays"`
	Name       string     `json:"name"`
	Ref        struct {
		ID string `json:"id"`
	} `json:"ref"`
	Connection struct {
		State string `json:"state"`
	} `json:"connection"`
}

// Event returns a sentence that describes e, or "" for internal events such as acknowledgments. If e
// completes a replica, Event also points e.From at the event that requested the replica. The caller
// must replace the placeholder {key} with the key's display name.
func (t *Narrator) Event(e *timeline.Entry) string {
	var data payload
	if json.Unmarshal(e.Data, &data) != nil {
		return ""
	}

	local, peer := e.Region, data.Region
	switch e.Type {
	case "ReplicaAdded":
		t.addPending(e, peer) // remembered until the ReplicaCompleted event in peer
		return fmt.Sprintf("%s began to replicate {key} to %s", local, peer)
	case "ReplicaCreated":
		t.rememberRecord(e, data.Record)
	case "ReplicaCompleted":
		if record := t.records[keyInRegion(e)]; record != nil && record.Primary == local {
			return fmt.Sprintf("The primary of {key} was rebuilt in %s", local)
		}
		replica := [2]string{e.Key, e.Region}
		if request, ok := t.pending[replica]; ok {
			e.From = &request
			delete(t.pending, replica)
		}
		return fmt.Sprintf("The replica of {key} was created in %s", local)
	case "HandoffBegun":
		if data.Record != nil && data.Record.Handoff != nil {
			return fmt.Sprintf("%s began to move the primary of {key} to %s", local, data.Record.Handoff.To)
		}
	case "AliasCreated", "AliasUpdated", "AliasDeleted":
		verb := strings.ToLower(strings.TrimPrefix(e.Type, "Alias"))
		return fmt.Sprintf("%s %s alias/%s", local, verb, strings.TrimPrefix(data.Name, "alias/"))
	case "DeletionScheduled":
		return fmt.Sprintf("%s scheduled the deletion of {key} in %d days", local, data.WindowDays)
	case "AlarmRaised":
		return fmt.Sprintf("%s raised an alarm about {key}: %s", local, data.Reason)
	case "MemberFenced": // an operator declared the peer Region lost
		return fmt.Sprintf("%s fenced the replica of {key} in %s (Meridian only)", local, peer)
	case "CustomStoreCreated", "CustomStoreUpdated", "CustomStoreDeleted":
		change := strings.ToLower(strings.TrimPrefix(e.Type, "CustomStore"))
		return fmt.Sprintf("%s changed the custom key store %s: %s", local, data.Ref.ID, change)
	case "StoreConnectionChanged":
		state := strings.ToLower(data.Connection.State)
		return fmt.Sprintf("%s changed the custom key store %s: %s", local, data.Ref.ID, state)
	}

	// Other events have a fixed sentence, or none.
	return strings.ReplaceAll(sentences[e.Type], "{here}", local)
}

func (t *Narrator) addPending(e *timeline.Entry, to string) {
	if t.pending == nil || len(t.pending) > maxPendingReplicas {
		t.pending = map[[2]string]timeline.Origin{}
	}
	request := timeline.Origin{Region: e.Region, Message: "ReplicateKey", Seq: e.Seq, I: e.I, Time: e.Time}
	t.pending[[2]string{e.Key, to}] = request
}

// sentences maps event types to templates whose only parameters are the Region and the key.
var sentences = map[string]string{
	"FamilyCreated":          "{here} created {key}",
	"DescriptionUpdated":     "{here} changed the description of {key}",
	"PolicyPut":              "{here} changed the key policy of {key}",
	"TagsChanged":            "{here} changed the tags of {key}",
	"GrantCreated":           "{here} created a grant for {key}",
	"GrantRetired":           "{here} retired a grant for {key}",
	"GrantRevoked":           "{here} revoked a grant for {key}",
	"LifeBegun":              "{here} recovered after losing part of its log",
	"HandoffAborted":         "{here} aborted moving the primary of {key}",
	"PrimaryTaken":           "{here} is now the primary Region of {key}",
	"PrimaryForced":          "{here} was force-promoted to primary of {key} (Meridian only)",
	"PrimaryResumed":         "{here} is the primary Region of {key} again",
	"Returned":               "{here} rejoined as a replica of {key}",
	"RotationStarted":        "{here} started rotating {key}",
	"RotationAbandoned":      "{here} had no new key material to rotate {key} to",
	"RotationActivated":      "{key} now encrypts with its new key material",
	"RotationSet":            "{here} changed the rotation settings of {key}",
	"MaterialAdded":          "{here} imported key material into {key}",
	"MaterialErased":         "{here} deleted the imported key material of {key}",
	"KeyEnabled":             "{here} enabled {key}",
	"KeyDisabled":            "{here} disabled {key}",
	"ReplicaDeletionAwaited": "{here} set {key} to PendingReplicaDeletion",
	"DeletionCancelled":      "{here} canceled the deletion of {key}",
	"KeyDeleted":             "{here} deleted {key}",
	"ReplicaRefused":         "{here} rejected the replica of {key}",
	"Orphaned":               "{here} has an orphaned replica of {key}",
}
