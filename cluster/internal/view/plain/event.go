package plain

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
)

// Narrator turns events into sentences and headings. It tracks pending replica creations, so that it can
// link each completion to its request. The zero value is ready to use.
type Narrator struct {
	pending map[[2]string]timeline.Origin  // ReplicaAdded events of pending replicas, by key ID and destination Region
	records map[[3]string]*logevent.Record // latest record of each multi-Region key, by keyInRegion
}

// maxPendingReplicas bounds the Narrator's memory: beyond this many pending replicas, it forgets
// them all.
const maxPendingReplicas = 10000

// Event returns a sentence that describes e, or "" for internal events such as acknowledgments. If e
// completes a replica, Event also points e.From at the event that requested the replica. The caller
// must replace the placeholder {key} with the key's display name.
func (n *Narrator) Event(e *timeline.Entry) string {
	data := logevent.Decode(&e.Event)
	local, peer := e.Region, data.Region
	switch data.Type {
	case logevent.ReplicaAdded:
		n.addPending(e, peer) // remembered until the ReplicaCompleted event in peer
		return fmt.Sprintf("%s began to replicate {key} to %s", local, peer)
	case logevent.ReplicaCreated:
		n.rememberRecord(e, data.Record)
		if data.Record != nil && data.Record.Primary != local {
			return fmt.Sprintf("The replica of {key} is Creating in %s", local)
		}
	case logevent.ReplicaCompleted:
		if record := n.records[keyInRegion(e)]; record != nil && record.Primary == local {
			return fmt.Sprintf("The primary of {key} was rebuilt in %s", local)
		}
		replica := [2]string{e.Key, e.Region}
		if request, ok := n.pending[replica]; ok {
			e.From = &request
			delete(n.pending, replica)
		}
		return fmt.Sprintf("The replica of {key} was created in %s", local)
	case logevent.HandoffBegun:
		if to := data.HandoffTarget(); to != "" {
			return fmt.Sprintf("%s began to move the primary of {key} to %s", local, to)
		}
	case logevent.AliasCreated, logevent.AliasUpdated, logevent.AliasDeleted:
		verb := strings.ToLower(strings.TrimPrefix(e.Type, "Alias"))
		return fmt.Sprintf("%s %s alias/%s", local, verb, strings.TrimPrefix(data.Name, "alias/"))
	case logevent.DeletionScheduled:
		return fmt.Sprintf("%s scheduled the deletion of {key} in %d days", local, data.WindowDays)
	case logevent.AlarmRaised:
		return fmt.Sprintf("%s raised an alarm about {key}: %s", local, data.Reason)
	case logevent.MemberFenced: // an operator declared the peer Region lost
		return fmt.Sprintf("%s fenced the replica of {key} in %s (Meridian only)", local, peer)
	case logevent.CustomStoreCreated, logevent.CustomStoreUpdated, logevent.CustomStoreDeleted:
		change := strings.ToLower(strings.TrimPrefix(e.Type, "CustomStore"))
		return fmt.Sprintf("%s changed the custom key store %s: %s", local, data.Ref.ID, change)
	case logevent.StoreConnectionChanged:
		state := strings.ToLower(data.Connection.State)
		return fmt.Sprintf("%s changed the custom key store %s: %s", local, data.Ref.ID, state)
	}

	// Other events have a fixed sentence, or none.
	return strings.ReplaceAll(sentences[data.Type], "{here}", local)
}

func (n *Narrator) addPending(e *timeline.Entry, to string) {
	if n.pending == nil || len(n.pending) > maxPendingReplicas {
		n.pending = map[[2]string]timeline.Origin{}
	}
	request := timeline.Origin{Region: e.Region, Message: "ReplicateKey", Seq: e.Seq, I: e.I, Time: e.Time}
	n.pending[[2]string{e.Key, to}] = request
}

// sentences maps event types to templates whose only parameters are the Region and the key.
var sentences = map[logevent.Type]string{
	logevent.FamilyCreated:          "{here} created {key}",
	logevent.DescriptionUpdated:     "{here} changed the description of {key}",
	logevent.PolicyPut:              "{here} changed the key policy of {key}",
	logevent.TagsChanged:            "{here} changed the tags of {key}",
	logevent.GrantCreated:           "{here} created a grant for {key}",
	logevent.GrantRetired:           "{here} retired a grant for {key}",
	logevent.GrantRevoked:           "{here} revoked a grant for {key}",
	logevent.LifeBegun:              "{here} recovered after losing part of its log",
	logevent.HandoffAborted:         "{here} aborted moving the primary of {key}",
	logevent.PrimaryTaken:           "{here} is now the primary Region of {key}",
	logevent.PrimaryForced:          "{here} was force-promoted to primary of {key} (Meridian only)",
	logevent.PrimaryResumed:         "{here} is the primary Region of {key} again",
	logevent.Returned:               "{here} rejoined as a replica of {key}",
	logevent.RotationStarted:        "{here} started rotating {key}",
	logevent.RotationAbandoned:      "{here} had no new key material to rotate {key} to",
	logevent.RotationActivated:      "{key} now encrypts with its new key material",
	logevent.RotationSet:            "{here} changed the rotation settings of {key}",
	logevent.MaterialAdded:          "{here} imported key material into {key}",
	logevent.MaterialErased:         "{here} deleted the imported key material of {key}",
	logevent.KeyEnabled:             "{here} enabled {key}",
	logevent.KeyDisabled:            "{here} disabled {key}",
	logevent.ReplicaDeletionAwaited: "{here} set {key} to PendingReplicaDeletion",
	logevent.DeletionCancelled:      "{here} canceled the deletion of {key}",
	logevent.KeyDeleted:             "{here} deleted {key}",
	logevent.ReplicaRefused:         "{here} rejected the replica of {key}",
	logevent.Orphaned:               "{here} has an orphaned replica of {key}",
}
