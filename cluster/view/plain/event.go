package plain

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/view/timeline"
)

// Narrator turns events into sentences. It tracks pending replica creations, so that it can link
// each completion to its request. The zero value is ready to use.
type Narrator struct {
	pending map[[2]string]timeline.Origin // ReplicaAdded events of pending replicas, by key ID and destination Region
}

// maxPendingReplicas bounds the Narrator's memory: beyond this many pending replicas, it forgets
// them all.
const maxPendingReplicas = 10000

// payload holds the fields of an event's JSON data that the sentences use.
type payload struct {
	Record *struct {
		Primary string `json:"primary"`
		Handoff *struct {
			To string `json:"to"`
		} `json:"handoff"`
	} `json:"record"`
	Region  string `json:"region"`
	Reason  string `json:"reason"`
	Windows int    `json:"windowDays"`
	Name    string `json:"name"`
	Ref     struct {
		ID string `json:"id"`
	} `json:"ref"`
	Connection struct {
		State string `json:"state"`
	} `json:"connection"`
}

// Event returns a sentence that describes e, or "" for internal events such as acknowledgments. If
// e completes a replica, Event also points e.From at the event that requested the replica.
func (t *Narrator) Event(e *timeline.Entry) string {
	var data payload
	if json.Unmarshal(e.Data, &data) != nil {
		return ""
	}
	local, peer := Place(e.Region), Place(data.Region)
	switch e.Type {
	case "ReplicaAdded":
		t.addPending(e, data.Region)
		return fmt.Sprintf("%s promised %s a copy of {key}", local, peer)
	case "ReplicaCompleted":
		if from, ok := t.pending[[2]string{e.Key, e.Region}]; ok {
			e.From = &from
			delete(t.pending, [2]string{e.Key, e.Region})
		}
		return fmt.Sprintf("The copy of {key} is in %s", local)
	case "HandoffBegun":
		if data.Record != nil && data.Record.Handoff != nil {
			return fmt.Sprintf("%s began to hand {key} over to %s", local, Place(data.Record.Handoff.To))
		}
	case "AliasCreated", "AliasUpdated":
		return fmt.Sprintf("%s has a key by the name of %s", local, strings.TrimPrefix(data.Name, "alias/"))
	case "AliasDeleted":
		return fmt.Sprintf("%s has no key %s any more", local, strings.TrimPrefix(data.Name, "alias/"))
	case "DeletionScheduled":
		return fmt.Sprintf("%s will delete {key} in %d days", local, data.Windows)
	case "AlarmRaised":
		return fmt.Sprintf("%s raises an alarm about {key}: %s", local, data.Reason)
	case "MemberFenced":
		return fmt.Sprintf("%s declared the copy of {key} in %s lost", local, peer)
	case "CustomStoreCreated", "CustomStoreUpdated", "CustomStoreDeleted", "StoreConnectionChanged":
		return strings.TrimSpace(fmt.Sprintf("%s changed the key store %s: %s", local, data.Ref.ID, strings.ToLower(strings.TrimPrefix(e.Type, "CustomStore")+" "+data.Connection.State)))
	}
	return strings.ReplaceAll(sentences[e.Type], "{here}", local)
}

func (t *Narrator) addPending(e *timeline.Entry, to string) {
	if t.pending == nil || len(t.pending) > maxPendingReplicas {
		t.pending = map[[2]string]timeline.Origin{}
	}
	t.pending[[2]string{e.Key, to}] = timeline.Origin{Region: e.Region, Message: "the promise", Seq: e.Seq, I: e.I, Time: e.Time}
}

// sentences maps event types to templates whose only parameters are the Region and the key.
var sentences = map[string]string{
	"FamilyCreated":          "{here} made {key}",
	"DescriptionUpdated":     "{here} changed the description of {key}",
	"PolicyPut":              "{here} changed the policy of {key}",
	"TagsChanged":            "{here} changed the tags of {key}",
	"GrantCreated":           "{here} granted the use of {key}",
	"GrantRetired":           "{here} ended a grant of {key}",
	"GrantRevoked":           "{here} revoked a grant of {key}",
	"LifeBegun":              "{here} began anew with what it had left",
	"HandoffAborted":         "{here} gave up handing {key} over",
	"PrimaryTaken":           "{here} is the primary of {key} now",
	"PrimaryForced":          "{here} took over {key} without asking the old primary",
	"PrimaryResumed":         "{here} is the primary of {key} again",
	"Returned":               "{here} came back, as a replica of {key}",
	"RotationStarted":        "{here} made new key material for {key}",
	"RotationActivated":      "{key} locks with its new key material",
	"RotationSet":            "{here} changed when {key} rotates",
	"MaterialAdded":          "{here} imported key material into {key}",
	"MaterialErased":         "{here} erased imported key material of {key}",
	"KeyEnabled":             "{here} enabled {key}",
	"KeyDisabled":            "{here} disabled {key}",
	"ReplicaDeletionAwaited": "{here} will delete {key} when its copies are gone",
	"DeletionCancelled":      "{here} will not delete {key} after all",
	"KeyDeleted":             "{here} deleted {key}",
	"ReplicaRefused":         "{here} refused its copy of {key}",
	"Orphaned":               "{here} has a copy of {key} that no primary knows",
}
