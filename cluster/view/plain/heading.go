package plain

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/escape"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Heading describes the events of one command, such as "ReplicateKey to eu-west-1" or "replica is Creating".
// It also reports whether the command is a request, or changed what a client can observe.
//
// Pass all of a Region's commands in log order: an update from another Region contains a whole key record,
// so only a comparison with the previous one shows what changed.
func (t *Narrator) Heading(events []timeline.Entry) (text string, observable bool) {
	var operation, argument, internal string
	var changes []string
	for i := range events {
		e := &events[i]
		var data payload
		_ = json.Unmarshal(e.Data, &data) // an event with unreadable data is described by its type alone
		operation = e.Operation
		argument = cmp.Or(argument, requestArgument(e.Type, &data))
		internal = cmp.Or(internal, internalHeadings[e.Type])
		for _, change := range t.observableChanges(e, &data) {
			if !slices.Contains(changes, change) {
				changes = append(changes, change)
			}
		}
		t.rememberRecord(e, data.Record)
	}
	if _, isRequest := kmsapi.Lookup(operation); isRequest {
		return escape.Line(strings.TrimSpace(operation + " " + argument)), true
	}
	if len(changes) > 0 {
		return escape.Line(strings.Join(changes, "; ")), true
	}
	return internal, false
}

func keyInRegion(e *timeline.Entry) [3]string { return [3]string{e.Account, e.Key, e.Region} }

func (t *Narrator) rememberRecord(e *timeline.Entry, record *keyRecord) {
	if record == nil || !record.Multi {
		return
	}
	if t.records == nil {
		t.records = map[[3]string]*keyRecord{}
	}
	t.records[keyInRegion(e)] = record
}

// requestArgument returns the words that follow the operation's name in a request's heading, if this event
// has them.
func requestArgument(event string, data *payload) string {
	switch event {
	case "ReplicaAdded":
		return "to " + data.Region
	case "HandoffBegun":
		if data.Record != nil && data.Record.Handoff != nil {
			return "to " + data.Record.Handoff.To
		}
	case "AliasCreated", "AliasUpdated", "AliasDeleted":
		return "alias/" + strings.TrimPrefix(data.Name, "alias/")
	case "CustomStoreCreated", "CustomStoreUpdated", "CustomStoreDeleted", "StoreConnectionChanged":
		return data.Ref.ID
	}
	return ""
}

// observableChanges describes what a client can observe of e. An event of an unknown type is not assumed to
// be internal, and is described by its name.
func (t *Narrator) observableChanges(e *timeline.Entry, data *payload) []string {
	// ReplicaReported usually changes nothing observable, but it also lists a fenced replica again.
	if e.Type == "RecordAccepted" || e.Type == "ReplicaReported" {
		return recordChanges(e.Region, t.records[keyInRegion(e)], data.Record)
	}
	if e.Type == "ReplicaCreated" || e.Type == "ReplicaCompleted" {
		// A Region that has lost its log rebuilds a primary with the events that otherwise create a replica.
		record := cmp.Or(data.Record, t.records[keyInRegion(e)])
		if record != nil && record.Primary == e.Region {
			return []string{"primary is " + cmp.Or(data.State, "Creating")}
		}
	}
	if internalHeadings[e.Type] != "" {
		return nil
	}
	text := cmp.Or(observableHeadings[e.Type], e.Type)
	text = strings.ReplaceAll(text, "{peer}", data.Region)
	text = strings.ReplaceAll(text, "{state}", cmp.Or(data.State, data.Connection.State))
	if data.Reason != "" {
		text += " (" + data.Reason + ")"
	}
	return []string{text}
}

// recordChanges describes the observable differences between two key records that the Region local stored.
// It leaves out the Region's own role and state, which have events of their own.
func recordChanges(local string, before, after *keyRecord) []string {
	if before == nil || after == nil {
		return []string{"shared properties are synchronized"}
	}
	var changes []string
	if after.Primary != before.Primary && after.Primary != local {
		changes = append(changes, "learns that "+after.Primary+" is the primary")
	}
	for _, m := range after.Members {
		wasListed := slices.Contains(before.Members, keyMember{Region: m.Region})
		switch {
		case m.Region == local:
		case m.Gone && wasListed:
			changes = append(changes, "no longer lists the key in "+m.Region)
		case !m.Gone && !wasListed:
			changes = append(changes, "lists the replica in "+m.Region)
		}
	}
	switch {
	case after.Current != before.Current:
		changes = append(changes, observableHeadings["RotationActivated"])
	case len(after.Materials) > len(before.Materials):
		changes = append(changes, "learns of new key material")
	case !slices.Equal(after.Materials, before.Materials):
		changes = append(changes, "list of key materials changes")
	}
	switch {
	case after.Rotation == before.Rotation:
	case after.Rotation.Enabled:
		changes = append(changes, fmt.Sprintf("key rotates every %d days", after.Rotation.PeriodDays))
	default:
		changes = append(changes, "automatic rotation is disabled")
	}
	return changes
}

// observableHeadings describes the event types whose effect a client can observe.
var observableHeadings = map[string]string{
	"FamilyCreated":      "key is created",
	"DescriptionUpdated": "description changes",
	"PolicyPut":          "key policy changes",
	"TagsChanged":        "tags change",
	"KeyEnabled":         "key is Enabled",
	"KeyDisabled":        "key is Disabled",
	"AliasCreated":       "alias is created",
	"AliasUpdated":       "alias is updated",
	"AliasDeleted":       "alias is deleted",
	"GrantCreated":       "grant is created",
	"GrantRetired":       "grant is retired",
	"GrantRevoked":       "grant is revoked",

	"ReplicaAdded":     "lists the replica in {peer}",
	"ReplicaCreated":   "replica is Creating",
	"ReplicaCompleted": "replica is {state}",
	"ReplicaRefused":   "rejects the replica",

	"HandoffBegun":        "primary is Updating",
	"Frozen":              "replica is Updating",
	"HandoffAborted":      "UpdatePrimaryRegion is rolled back",
	"PrimaryRelinquished": "becomes a replica",
	"PrimaryTaken":        "becomes the primary",
	"Thawed":              "is no longer Updating",

	"RotationSet":       "rotation settings change",
	"RotationStarted":   "rotation starts",
	"RotationAbandoned": "rotation ends without new key material",
	"RotationActivated": "new key material is current",
	"MaterialAdded":     "key material is imported",
	"MaterialPlaced":    "key material is imported",
	"MaterialDescribed": "description of key material changes",
	"MaterialRemoved":   "imported key material is deleted",
	"MaterialErased":    "imported key material is deleted",
	"ImportAwaited":     "key is PendingImport",

	"DeletionScheduled":      "key is PendingDeletion",
	"ReplicaDeletionAwaited": "key is PendingReplicaDeletion",
	"DeletionCancelled":      "deletion is canceled",
	"KeyDeleted":             "key is deleted",
	"MemberGone":             "no longer lists the key in {peer}",

	"MemberFenced":     "declares the key in {peer} lost",
	"PrimaryForced":    "becomes the primary by force",
	"Returned":         "rejoins as a replica",
	"Orphaned":         "key no longer exists here",
	"MaterialSalvaged": "key material is recovered",
	"LifeBegun":        "Region recovers from data loss",
	"FamilySuspended":  "key rejects changes during recovery",
	"PrimaryResumed":   "recovery of the key ends",
	"FamilyResumed":    "recovery of the key ends",
	"AlarmRaised":      "key rejects changes after an alarm",

	"CustomStoreCreated":     "custom key store is created",
	"CustomStoreUpdated":     "custom key store is updated",
	"CustomStoreDeleted":     "custom key store is deleted",
	"StoreConnectionChanged": "custom key store is {state}",

	"ClockAdvanced": "clock is advanced",
}

// internalHeadings describes the remaining event types. A command without an observable change takes the
// heading of its first event.
var internalHeadings = map[string]string{
	"KeyCreated":           "stores the key's properties",
	"KeyUsed":              "records the last use of keys",
	"MaterialsWrapped":     "stores key material",
	"MaterialImported":     "receives key material",
	"RecordAccepted":       "receives an update",
	"ReplicaReported":      "learns that a replica exists",
	"StatusAdvanced":       "reports to the primary",
	"StatusReceived":       "receives a report",
	"HandoffRefused":       "declines to become the primary",
	"FamilyEnded":          "has no related keys left",
	"KeyMaterialDestroyed": "destroys deleted key material",
	"OrphanReleased":       "erases a deleted key's material",
	"LeavesPassed":         "retires unused wrapping keys",
	"PeerHeard":            "stops waiting for a Region",
	"LevelRaised":          "raises its feature level",
	"PeerLevelSeen":        "learns about another Region",
	"PeerSeen":             "learns about another Region",
	"SealingKeyAdvanced":   "rotates its replication key",
}
