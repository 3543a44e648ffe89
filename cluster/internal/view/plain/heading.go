package plain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Heading describes the events of one command, such as "ReplicateKey to eu-west-1" or "replica is Creating".
// The title is for where space is short: the operation of a request, or else the first change without its reason.
// Heading also reports whether the command is a request, or changed what a client can observe.
//
// Pass all of a Region's commands in log order: an update from another Region contains a whole key record,
// so only a comparison with the previous one shows what changed.
func (n *Narrator) Heading(events []timeline.Entry) (title, text string, observable bool) {
	var operation, argument, internal string
	var changes []string
	for i := range events {
		e := &events[i]
		data := logevent.Decode(&e.Event)
		operation = e.Operation
		argument = cmp.Or(argument, requestArgument(&data))
		internal = cmp.Or(internal, internalHeadings[data.Type])
		for _, change := range n.observableChanges(e, &data) {
			title = cmp.Or(title, change)
			if data.Reason != "" {
				change += " (" + data.Reason + ")"
			}
			if !slices.Contains(changes, change) {
				changes = append(changes, change)
			}
		}
		n.rememberRecord(e, data.Record)
	}
	if _, isRequest := kmsapi.Lookup(operation); isRequest {
		return operation, escape.Line(strings.TrimSpace(operation + " " + argument)), true
	}
	if len(changes) > 0 {
		return escape.Line(title), escape.Line(strings.Join(changes, "; ")), true
	}
	return internal, internal, false
}

func keyInRegion(e *timeline.Entry) [3]string { return [3]string{e.Account, e.Key, e.Region} }

func (n *Narrator) rememberRecord(e *timeline.Entry, record *logevent.Record) {
	if record == nil || !record.Multi {
		return
	}
	if n.records == nil {
		n.records = map[[3]string]*logevent.Record{}
	}
	n.records[keyInRegion(e)] = record
}

// requestArgument returns the words that follow the operation's name in a request's heading, if this event
// has them.
func requestArgument(data *logevent.Data) string {
	switch data.Type {
	case logevent.ReplicaAdded:
		return "to " + data.Region
	case logevent.HandoffBegun:
		if to := data.HandoffTarget(); to != "" {
			return "to " + to
		}
	case logevent.AliasCreated, logevent.AliasUpdated, logevent.AliasDeleted:
		return "alias/" + strings.TrimPrefix(data.Name, "alias/")
	case logevent.CustomStoreCreated, logevent.CustomStoreUpdated, logevent.CustomStoreDeleted,
		logevent.StoreConnectionChanged:
		return data.Ref.ID
	}
	return ""
}

// observableChanges describes what a client can observe of e. An event of an unknown type is not assumed to
// be internal, and is described by its name.
func (n *Narrator) observableChanges(e *timeline.Entry, data *logevent.Data) []string {
	// ReplicaReported usually changes nothing observable, but it also lists a fenced replica again.
	if data.Type == logevent.RecordAccepted || data.Type == logevent.ReplicaReported {
		return recordChanges(e.Region, n.records[keyInRegion(e)], data.Record)
	}
	if data.Type == logevent.ReplicaCreated || data.Type == logevent.ReplicaCompleted {
		// A Region that has lost its log rebuilds a primary with the events that otherwise create a replica.
		record := cmp.Or(data.Record, n.records[keyInRegion(e)])
		if record != nil && record.Primary == e.Region {
			return []string{"primary is " + cmp.Or(data.State, keystate.Creating)}
		}
	}
	if internalHeadings[data.Type] != "" {
		return nil
	}
	text := cmp.Or(observableHeadings[data.Type], e.Type)
	text = strings.ReplaceAll(text, "{peer}", data.Region)
	text = strings.ReplaceAll(text, "{state}", cmp.Or(data.State, data.Connection.State))
	return []string{text}
}

// recordChanges describes the observable differences between two key records that the Region local stored.
// It leaves out the Region's own role and state, which have events of their own.
func recordChanges(local string, before, after *logevent.Record) []string {
	if before == nil || after == nil {
		return []string{"shared properties are synchronized"}
	}
	var changes []string
	if after.Primary != before.Primary && after.Primary != local {
		changes = append(changes, "learns that "+after.Primary+" is the primary")
	}
	for _, m := range after.Members {
		wasListed := slices.Contains(before.Members, logevent.Member{Region: m.Region})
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
		changes = append(changes, observableHeadings[logevent.RotationActivated])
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
var observableHeadings = map[logevent.Type]string{
	logevent.FamilyCreated:      "key is created",
	logevent.DescriptionUpdated: "description changes",
	logevent.PolicyPut:          "key policy changes",
	logevent.TagsChanged:        "tags change",
	logevent.KeyEnabled:         "key is Enabled",
	logevent.KeyDisabled:        "key is Disabled",
	logevent.AliasCreated:       "alias is created",
	logevent.AliasUpdated:       "alias is updated",
	logevent.AliasDeleted:       "alias is deleted",
	logevent.GrantCreated:       "grant is created",
	logevent.GrantRetired:       "grant is retired",
	logevent.GrantRevoked:       "grant is revoked",

	logevent.ReplicaAdded:     "lists the replica in {peer}",
	logevent.ReplicaCreated:   "replica is Creating",
	logevent.ReplicaCompleted: "replica is {state}",
	logevent.ReplicaRefused:   "rejects the replica",

	logevent.HandoffBegun:        "primary is Updating",
	logevent.Frozen:              "replica is Updating",
	logevent.HandoffAborted:      "UpdatePrimaryRegion is rolled back",
	logevent.PrimaryRelinquished: "becomes a replica",
	logevent.PrimaryTaken:        "becomes the primary",
	logevent.Thawed:              "is no longer Updating",

	logevent.RotationSet:       "rotation settings change",
	logevent.RotationStarted:   "rotation starts",
	logevent.RotationAbandoned: "rotation ends without new key material",
	logevent.RotationActivated: "new key material is current",
	logevent.MaterialAdded:     "key material is imported",
	logevent.MaterialPlaced:    "key material is imported",
	logevent.MaterialDescribed: "description of key material changes",
	logevent.MaterialRemoved:   "imported key material is deleted",
	logevent.MaterialErased:    "imported key material is deleted",
	logevent.ImportAwaited:     "key is PendingImport",

	logevent.DeletionScheduled:      "key is PendingDeletion",
	logevent.ReplicaDeletionAwaited: "key is PendingReplicaDeletion",
	logevent.DeletionCancelled:      "deletion is canceled",
	logevent.KeyDeleted:             "key is deleted",
	logevent.MemberGone:             "no longer lists the key in {peer}",

	logevent.MemberFenced:     "declares the key in {peer} lost",
	logevent.PrimaryForced:    "becomes the primary by force",
	logevent.Returned:         "rejoins as a replica",
	logevent.Orphaned:         "key no longer exists here",
	logevent.MaterialSalvaged: "key material is recovered",
	logevent.LifeBegun:        "Region recovers from data loss",
	logevent.FamilySuspended:  "recovery of the key begins",
	logevent.PrimaryResumed:   "recovery of the key ends",
	logevent.FamilyResumed:    "recovery of the key ends",
	logevent.AlarmRaised:      "key rejects changes after an alarm",

	logevent.CustomStoreCreated:     "custom key store is created",
	logevent.CustomStoreUpdated:     "custom key store is updated",
	logevent.CustomStoreDeleted:     "custom key store is deleted",
	logevent.StoreConnectionChanged: "custom key store is {state}",

	logevent.ClockAdvanced: "clock is advanced",
}

const ownRecovery = "Meridian's own choice: AWS does not say how a Region recovers"

// ownChoices marks the headings of steps that are not known of AWS, each with a line that says so.
var ownChoices = map[logevent.Type]string{
	logevent.ReplicaRefused: "Meridian's own choice: AWS is not known to reject a replica this late",
	logevent.HandoffAborted: "Meridian's own choice: AWS is not known to roll back a move",

	logevent.MemberFenced:  "Meridian's own choice: AWS has no way to declare a Region lost",
	logevent.PrimaryForced: "Meridian's own choice: AWS has no forced promotion",
	logevent.Returned:      "Meridian's own choice: AWS does not say how a lost Region returns",
	logevent.Orphaned:      "Meridian's own choice: AWS is not known to remove a key in this way",

	logevent.MaterialSalvaged: ownRecovery,
	logevent.LifeBegun:        ownRecovery,
	logevent.FamilySuspended:  ownRecovery,
	logevent.PrimaryResumed:   ownRecovery,
	logevent.FamilyResumed:    ownRecovery,
	logevent.AlarmRaised:      "Meridian's own choice: AWS is not known to halt a key",
}

// OwnChoices returns, for each type of event that is not known of AWS, a line that says so.
func OwnChoices() map[logevent.Type]string { return maps.Clone(ownChoices) }

// ownChoice returns the line of [OwnChoices] for the first such event of a command, or "".
func ownChoice(events []timeline.Entry) (line string) {
	for i := range events {
		line = cmp.Or(line, ownChoices[logevent.Type(events[i].Type)])
	}
	return line
}

// internalHeadings describes the remaining event types. A command without an observable change takes the
// heading of its first event.
var internalHeadings = map[logevent.Type]string{
	logevent.KeyCreated:           "stores the key's properties",
	logevent.KeyUsed:              "records the last use of keys",
	logevent.MaterialsWrapped:     "stores key material",
	logevent.MaterialImported:     "receives key material",
	logevent.RecordAccepted:       "receives an update",
	logevent.ReplicaReported:      "learns that a replica exists",
	logevent.StatusAdvanced:       "reports to the primary",
	logevent.StatusReceived:       "receives a report",
	logevent.HandoffRefused:       "declines to become the primary",
	logevent.FamilyEnded:          "has no related keys left",
	logevent.KeyMaterialDestroyed: "destroys deleted key material",
	logevent.OrphanReleased:       "erases a deleted key's material",
	logevent.LeavesPassed:         "retires unused wrapping keys",
	logevent.PeerHeard:            "stops waiting for a Region",
	logevent.LevelRaised:          "raises its feature level",
	logevent.PeerLevelSeen:        "learns about another Region",
	logevent.PeerSeen:             "learns about another Region",
	logevent.SealingKeyAdvanced:   "rotates its replication key",
}
