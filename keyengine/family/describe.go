package family

import (
	"fmt"
	"reflect"
	"strings"
)

// EventName returns the name of e's Go type, which identifies the event in logs and output.
func EventName(e Event) string { return reflect.TypeOf(e).Name() }

// Describe returns a one-line, human-readable description of e.
func Describe(e Event) string {
	name := EventName(e)
	if r, ok := WrittenRecord(e); ok {
		return name + describeWrite(e, r)
	}
	switch e := e.(type) {
	case StatusReceived:
		return fmt.Sprintf("%s from %s: %s", name, e.Status.From, e.Status.String())
	case RecordAccepted:
		return fmt.Sprintf("%s %v of %s", name, e.Record.Version, e.Record.Writer)
	case ReplicaCreated:
		return fmt.Sprintf("%s inc %v by %v", name, e.Inc, e.Record.Version)
	case ReplicaRefused:
		return fmt.Sprintf("%s inc %v: %s", name, e.Inc, e.Reason)
	case Orphaned:
		return fmt.Sprintf("%s by %v of %s", name, e.Record.Version, e.Record.Writer)
	case Returned:
		text := fmt.Sprintf("%s to %v of %s", name, e.Record.Version, e.Record.Writer)
		if !e.Overruled.IsZero() {
			text += fmt.Sprintf(", superseding %v", e.Overruled)
		}
		return text
	case ReplicaCompleted:
		return fmt.Sprintf("%s %v", name, e.State)
	case MaterialImported:
		return name + shortIDs(e.Materials)
	case MaterialPlaced:
		return name + shortIDs([]MaterialID{e.Import.ID})
	case MaterialErased:
		return name + shortIDs(e.Materials)
	case Frozen:
		return fmt.Sprintf("%s for attempt %d", name, e.Attempt)
	case HandoffRefused:
		return fmt.Sprintf("%s attempt %d: %s", name, e.Attempt, e.Reason)
	case DeletionScheduled:
		return fmt.Sprintf("%s in %d days", name, e.WindowDays)
	case ReplicaDeletionAwaited:
		return fmt.Sprintf("%s then %d days", name, e.WindowDays)
	case StatusAdvanced:
		return fmt.Sprintf("%s %d", name, e.SV)
	case FamilySuspended:
		return name + " waiting for: " + strings.Join(e.Awaits, " ")
	case PeerHeard:
		if e.Lost {
			return name + " " + e.Region + ": declared lost"
		}
		return name + " " + e.Region
	case AlarmRaised:
		return name + ": " + e.Reason
	}
	return name
}

// describeWrite returns the text that follows the event's name when e writes the key record r: the new
// version, and what changed. "+" and "-" mark a Region that joins or leaves the key.
func describeWrite(e Event, r Record) string {
	s := " " + r.Version.String()
	switch e := e.(type) {
	case ReplicaAdded:
		return s + " +" + e.Region
	case ReplicaReported:
		return s + " " + e.Region
	case MemberGone:
		return s + " -" + e.Region
	case MemberFenced:
		return s + " -" + e.Region
	case HandoffBegun:
		return fmt.Sprintf("%s to %s, attempt %d", s, r.Handoff.To, r.Handoff.Attempt)
	case HandoffAborted:
		return s + ": " + e.Reason
	case PrimaryRelinquished:
		return s + " to " + r.Primary
	case RotationStarted:
		return s + shortIDs([]MaterialID{r.Pending})
	case RotationActivated:
		return s + shortIDs([]MaterialID{r.Current})
	case MaterialSalvaged:
		return s + shortIDs(e.Materials)
	}
	return s
}

// String returns a one-line, human-readable description of s.
func (s Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v inc %v sv %d applied %v", s.State, s.Inc, s.SV, s.Applied)
	if s.Ready > 0 {
		fmt.Fprintf(&b, " ready %d", s.Ready)
	}
	if s.Refused > 0 {
		fmt.Fprintf(&b, " refused %d", s.Refused)
	}
	if len(s.Held) > 0 {
		b.WriteString(" holds" + shortIDs(s.Held))
	}
	return b.String()
}

// shortIDs formats the first four bytes of each material ID in hex, each preceded by a space.
func shortIDs(set []MaterialID) string {
	var b strings.Builder
	for _, id := range set {
		fmt.Fprintf(&b, " %x", id[:4])
	}
	return b.String()
}
