package timeline

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/escape"
	"github.com/meridian-kms/meridian/region/control"
)

// payload is the union of the JSON fields that this package reads from any event type.
type payload struct {
	Record *struct {
		Version string `json:"version"`
		Writer  string `json:"writer"`
		Primary string `json:"primary"`
		Current string `json:"current"`
		Pending string `json:"pending"`
		Handoff *struct {
			To string `json:"to"`
		} `json:"handoff"`
	} `json:"record"`
	Status *struct {
		From    string `json:"from"`
		SV      uint64 `json:"sv"`
		State   string `json:"state"`
		Applied string `json:"applied"`
		Ready   uint32 `json:"ready"` // the handoff attempt to which the replica consents, or 0
	} `json:"status"`
	Region     string   `json:"region"`
	Reason     string   `json:"reason"`
	SV         uint64   `json:"sv"`
	State      string   `json:"state"`
	Inc        string   `json:"inc"`
	Attempt    uint32   `json:"attempt"`
	WindowDays uint16   `json:"windowDays"`
	Materials  []any    `json:"materials"`
	Awaits     []string `json:"awaits"`
	Name       string   `json:"name"`
	Lost       bool     `json:"lost"`
	Life       uint64   `json:"life"`
	Overruled  string   `json:"overruled"`

	// Fields of custom key store events.
	Ref struct {
		ID string `json:"id"`
	} `json:"ref"`
	Connection struct {
		State   string `json:"state"`
		Failure string `json:"failure"`
	} `json:"connection"`
}

// appliesRemoteRecord reports whether an event type applies a key record written by another Region.
// Every other event that carries a record is the origin of that record.
func appliesRemoteRecord(name string) bool {
	return slices.Contains([]string{"RecordAccepted", "ReplicaCreated", "ReplicaRefused", "Orphaned", "Returned"}, name)
}

func parsePayload(e *control.Event) (f payload) {
	if json.Unmarshal(e.Data, &f) != nil {
		return payload{}
	}
	return f
}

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
func sent(e *control.Event, f *payload) (m message, ok bool) {
	switch {
	case f.Record != nil && !appliesRemoteRecord(e.Type):
		return message{e.Region, e.Key, "record", parse(f.Record.Version)}, true
	case e.Type == "StatusAdvanced":
		return message{e.Region, e.Key, "status", statusVersion(f.SV)}, true
	}
	return message{}, false
}

// received returns the replication message from another Region that caused e, if any.
func received(e *control.Event, f *payload) (m message, ok bool) {
	switch {
	case f.Record != nil && appliesRemoteRecord(e.Type):
		m = message{f.Record.Writer, e.Key, "record", parse(f.Record.Version)}
	case f.Status != nil && e.Type == "StatusReceived":
		m = message{f.Status.From, e.Key, "status", statusVersion(f.Status.SV)}
	}
	return m, m.sender != "" && m.sender != e.Region
}

// summary returns a one-line description of an event: its type and the most important fields of its
// decoded data. A key record is a key's versioned, replicated state. A status is a replica's report of
// its own state to the primary, numbered by SV.
func summary(e *control.Event, data *payload) string {
	words := []string{e.Type}
	add := func(format string, args ...any) { words = append(words, fmt.Sprintf(format, args...)) }
	if data.Record != nil {
		add("%s", data.Record.Version)
		recordSummary(e, data, add)
	}
	switch e.Type {
	case "StatusReceived":
		switch s := data.Status; { // Applied is the key record version that the replica has
		case s == nil:
		case s.Ready > 0 && s.State == "Enabled": // State is the stored one, which the API shows as Updating
			add("%d: Updating at %s, consents to attempt %d", s.SV, s.Applied, s.Ready)
		default:
			add("%d: %s at %s", s.SV, s.State, s.Applied)
		}
	case "StatusAdvanced":
		add("%d", data.SV)
	case "ReplicaCompleted":
		add("%s", data.State)
	case "Frozen": // a replica agreed to an attempt to make it the primary (a handoff)
		add("for attempt %d", data.Attempt)
	case "HandoffRefused":
		add("attempt %d: %s", data.Attempt, data.Reason)
	case "DeletionScheduled":
		add("in %d days", data.WindowDays)
	case "ReplicaDeletionAwaited": // the primary's waiting period starts once its replicas are deleted
		add("then %d days", data.WindowDays)
	case "MaterialImported", "MaterialErased":
		for _, id := range data.Materials {
			add("%.8v", id)
		}
	case "FamilySuspended": // after a loss of log records, the key waits for these Regions
		add("waiting for: %s", strings.Join(data.Awaits, " "))
	case "PeerHeard", "PeerSeen", "PeerLevelSeen": // news of another Region
		add("%s", data.Region)
	case "AlarmRaised":
		add("%s", data.Reason)
	case "CustomStoreCreated", "CustomStoreUpdated", "CustomStoreDeleted", "StoreConnectionChanged":
		add("%s", data.Ref.ID)
		if data.Connection.State != "" {
			add("%s", strings.TrimSpace(data.Connection.State+" "+data.Connection.Failure))
		}
	case "AliasCreated", "AliasUpdated", "AliasDeleted":
		add("%s", data.Name)
	}
	return escape.Line(strings.Join(words, " "))
}

// recordSummary passes to add the details for the one-line summary of an event that carries a key
// record (a key's replicated state). "+" and "-" mark a Region that joins or leaves the key, and key
// material IDs are cut to eight characters.
func recordSummary(e *control.Event, data *payload, add func(string, ...any)) {
	switch e.Type {
	case "ReplicaAdded":
		add("+%s", data.Region)
	case "ReplicaReported": // the Region confirmed that its replica exists
		add("%s", data.Region)
	case "MemberGone", "MemberFenced": // a replica was deleted, or its Region was declared lost
		add("-%s", data.Region)
	case "HandoffBegun": // the primary starts to move to another Region
		if data.Record.Handoff != nil {
			add("to %s", data.Record.Handoff.To)
		}
	case "HandoffAborted", "ReplicaRefused", "Orphaned":
		if data.Reason != "" {
			add(": %s", data.Reason)
		}
	case "Returned": // a Region that was declared lost has rejoined
		add("as a replica")
		// Overruled is the version of this Region's own record that was discarded; "0.0" means none.
		if data.Overruled != "" && data.Overruled != "0.0" {
			add("and overrules %s", data.Overruled)
		}
	case "PrimaryRelinquished":
		add("to %s", data.Record.Primary)
	case "RotationStarted":
		add("%.8s", data.Record.Pending)
	case "RotationActivated":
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
