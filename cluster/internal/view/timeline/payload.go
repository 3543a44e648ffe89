package timeline

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// message identifies a replication message: one version of a key record or of a replica's status
// report, from one Region.
type message struct {
	sender, key, kind string // kind is "record" or "status"
	version           version
}

func (m message) String() string {
	if m.kind == "status" {
		return fmt.Sprintf("status %d", m.version.seq)
	}
	return "record " + m.version.text
}

// sent returns the replication message that e causes its Region to send, if any.
func sent(e *adminapi.Event, data *logevent.Data) (m message, ok bool) {
	switch {
	case data.Record != nil && !data.Type.AppliesRemoteRecord():
		return message{e.Region, e.Key, "record", parse(data.Record.Version)}, true
	case data.Type == logevent.StatusAdvanced:
		return message{e.Region, e.Key, "status", statusVersion(data.SV)}, true
	}
	return message{}, false
}

// received returns the replication message from another Region that caused e, if any.
func received(e *adminapi.Event, data *logevent.Data) (m message, ok bool) {
	switch {
	case data.Record != nil && data.Type.AppliesRemoteRecord():
		m = message{data.Record.Writer, e.Key, "record", parse(data.Record.Version)}
	case data.Status != nil && data.Type == logevent.StatusReceived:
		m = message{data.Status.From, e.Key, "status", statusVersion(data.Status.SV)}
	}
	return m, m.sender != "" && m.sender != e.Region
}

// summary returns a one-line description of an event: its type and the most important fields of its
// decoded data. A key record is a key's versioned, replicated state. A status is a replica's report of
// its own state to the primary, numbered by SV.
func summary(e *adminapi.Event, data *logevent.Data) string {
	words := []string{e.Type}
	add := func(format string, args ...any) { words = append(words, fmt.Sprintf(format, args...)) }
	if data.Record != nil {
		add("%s", data.Record.Version)
		recordSummary(data, add)
	}
	switch data.Type {
	case logevent.StatusReceived:
		switch s := data.Status; { // Applied is the key record version that the replica has
		case s == nil:
		case s.Ready > 0 && s.State == keystate.Enabled: // State is the stored one, which the API shows as Updating
			add("%d: Updating at %s, consents to attempt %d", s.SV, s.Applied, s.Ready)
		default:
			add("%d: %s at %s", s.SV, s.State, s.Applied)
		}
	case logevent.StatusAdvanced:
		add("%d", data.SV)
	case logevent.ReplicaCompleted:
		add("%s", data.State)
	case logevent.Frozen: // a replica agreed to an attempt to make it the primary (a handoff)
		add("for attempt %d", data.Attempt)
	case logevent.HandoffRefused:
		add("attempt %d: %s", data.Attempt, data.Reason)
	case logevent.DeletionScheduled:
		add("in %d days", data.WindowDays)
	case logevent.ReplicaDeletionAwaited: // the primary's waiting period starts once its replicas are deleted
		add("then %d days", data.WindowDays)
	case logevent.MaterialImported, logevent.MaterialErased:
		for _, id := range data.Materials {
			add("%.8v", id)
		}
	case logevent.FamilySuspended: // after a loss of log records, the key waits for these Regions
		add("waiting for: %s", strings.Join(data.Awaits, " "))
	case logevent.PeerHeard, logevent.PeerSeen, logevent.PeerLevelSeen: // news of another Region
		add("%s", data.Region)
	case logevent.AlarmRaised:
		add("%s", data.Reason)
	case logevent.CustomStoreCreated, logevent.CustomStoreUpdated, logevent.CustomStoreDeleted,
		logevent.StoreConnectionChanged:
		add("%s", data.Ref.ID)
		if data.Connection.State != "" {
			add("%s", strings.TrimSpace(data.Connection.State+" "+data.Connection.Failure))
		}
	case logevent.AliasCreated, logevent.AliasUpdated, logevent.AliasDeleted:
		add("%s", data.Name)
	}
	return escape.Line(strings.Join(words, " "))
}

// recordSummary passes to add the details for the one-line summary of an event that carries a key
// record (a key's replicated state). "+" and "-" mark a Region that joins or leaves the key, and key
// material IDs are cut to eight characters.
func recordSummary(data *logevent.Data, add func(string, ...any)) {
	switch data.Type {
	case logevent.ReplicaAdded:
		add("+%s", data.Region)
	case logevent.ReplicaReported: // the Region confirmed that its replica exists
		add("%s", data.Region)
	case logevent.MemberGone, logevent.MemberFenced: // a replica was deleted, or its Region was declared lost
		add("-%s", data.Region)
	case logevent.HandoffBegun: // the primary starts to move to another Region
		if data.Record.Handoff.To != "" {
			add("to %s", data.Record.Handoff.To)
		}
	case logevent.HandoffAborted, logevent.ReplicaRefused, logevent.Orphaned:
		if data.Reason != "" {
			add(": %s", data.Reason)
		}
	case logevent.Returned: // a Region that was declared lost has rejoined
		add("as a replica")
		// Overruled is the version of this Region's own record that was discarded; "0.0" means none.
		if data.Overruled != "" && data.Overruled != "0.0" {
			add("and overrules %s", data.Overruled)
		}
	case logevent.PrimaryRelinquished:
		add("to %s", data.Record.Primary)
	case logevent.RotationStarted:
		add("%.8s", data.Record.Pending)
	case logevent.RotationActivated:
		add("%.8s", data.Record.Current)
	}
}

// ShortKey abbreviates a key ID for display, to eight characters after any "mrk-" prefix.
func ShortKey(id string) string {
	n := 8
	if strings.HasPrefix(id, "mrk-") {
		n += len("mrk-")
	}
	return escape.Line(fmt.Sprintf("%.*s", n, id))
}
