package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Clocks is the result of `meridian clock status`.
type Clocks struct {
	// OffsetSeconds is the cluster-wide clock offset. A Region that is down applies it when it returns.
	OffsetSeconds int64         `json:"offsetSeconds"`
	Regions       []RegionClock `json:"regions"`
}

// RegionClock is one Region's current time and its next scheduled action.
type RegionClock struct {
	Region        string   `json:"region"`
	Time          string   `json:"time"` // RFC 3339
	OffsetSeconds int64    `json:"offsetSeconds"`
	Overdue       bool     `json:"overdue"` // a scheduled action is due but has not run yet
	Next          *NextDue `json:"next,omitempty"`
}

// NextDue is a Region's next scheduled action, such as a key rotation or deletion.
type NextDue struct {
	Time string `json:"time"` // RFC 3339
	Key  string `json:"key"`  // key ID
	What string `json:"what"`
}

// ClocksOf builds a Clocks from the responses of the Regions' leaders.
func ClocksOf(clocks []adminapi.Clock, offsetSeconds int64) Clocks {
	c := Clocks{OffsetSeconds: offsetSeconds, Regions: []RegionClock{}}
	for _, k := range clocks {
		r := RegionClock{
			Region:        k.Region,
			Time:          formatMillis(k.TimeMillis),
			OffsetSeconds: k.OffsetMillis / 1000,
			Overdue:       k.Overdue,
		}
		if k.Next != nil {
			r.Next = &NextDue{Time: formatMillis(k.Next.AtMillis), Key: k.Next.Key, What: k.Next.Action}
		}
		c.Regions = append(c.Regions, r)
	}
	return c
}

// Text renders the output of `meridian clock status`.
func (c *Clocks) Text() string {
	if len(c.Regions) == 0 {
		return ""
	}
	return Table(func(row func(string, ...any)) {
		row("REGION\tTIME\tAHEAD\tNEXT DUE")
		for _, r := range c.Regions {
			next := "-"
			if r.Next != nil {
				next = r.Next.Time + " " + r.Next.What
				if r.Next.Key != "" {
					next += " of " + r.Next.Key
				}
			}
			if r.Overdue {
				next = "now"
			}
			row("%s\t%s\t%s\t%s", r.Region, r.Time, FormatSeconds(r.OffsetSeconds), next)
		}
	})
}

// formatMillis formats Unix milliseconds as RFC 3339 in UTC, like event timestamps.
func formatMillis(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// FormatSeconds formats a duration in days, hours, minutes and seconds, such as "7d12h".
func FormatSeconds(seconds int64) string {
	var text strings.Builder
	for _, unit := range []struct {
		name    string
		seconds int64
	}{{"d", 86400}, {"h", 3600}, {"m", 60}, {"s", 1}} {
		if n := seconds / unit.seconds; n > 0 {
			text.WriteString(fmt.Sprint(n, unit.name))
		}
		seconds %= unit.seconds
	}
	if text.String() == "" {
		return "0s"
	}
	return text.String()
}

// DueEvent is an event caused, directly or indirectly, by a scheduled time being reached.
type DueEvent struct {
	Time   string `json:"time"` // RFC 3339, in Region time
	Region string `json:"region"`
	Key    string `json:"key"`   // key ID
	Event  string `json:"event"` // event type name
	What   string `json:"what"`
}

// Text renders one line of `meridian clock advance` output.
func (e *DueEvent) Text() string {
	return fmt.Sprintf("%s %-15s %-36s %s\n", e.Time, e.Region, e.Key, e.What)
}

// DueEventOf describes an event for `meridian clock advance`. It returns false for events that
// result from a client request, concern no key, or are replication bookkeeping.
func DueEventOf(e adminapi.Event) (DueEvent, bool) {
	f := DueEvent{Time: e.Time, Region: e.Region, Key: e.Key, Event: e.Type}
	data := logevent.Decode(&e)
	if e.RequestID != "" || e.Key == "" || slices.Contains(bookkeepingEvents(), data.Type) {
		return f, false
	}
	switch data.Type {
	case logevent.KeyDeleted:
		f.What = "deleted"
	case logevent.DeletionScheduled:
		f.What = "last replica deleted; the primary will be deleted at " + formatMillis(data.At)
	case logevent.MemberGone:
		f.What = "replica in " + data.Region + " gone"
	case logevent.RotationStarted:
		f.What = "automatic rotation started"
	case logevent.RotationActivated:
		f.What = "new key material in use"
	case logevent.RotationAbandoned:
		f.What = "on-demand rotation ended without new key material"
	case logevent.PrimaryTaken:
		f.What = "became the primary"
	case logevent.HandoffAborted:
		f.What = "handoff of the primary role aborted"
		if data.Reason != "" {
			f.What += ": " + data.Reason
		}
	default:
		f.What = e.Type
	}
	return f, true
}

// bookkeepingEvents returns the event types that are internal to replication and storage, which
// `meridian clock advance` hides.
func bookkeepingEvents() []logevent.Type {
	return []logevent.Type{
		logevent.MaterialsWrapped, logevent.KeyMaterialDestroyed, logevent.LeavesPassed, logevent.StatusReceived,
		logevent.StatusAdvanced, logevent.RecordAccepted, logevent.ReplicaReported, logevent.MaterialImported,
		logevent.ReplicaCompleted, logevent.MaterialSalvaged, logevent.KeyCreated, logevent.ReplicaCreated,
		logevent.Frozen, logevent.Thawed, logevent.PrimaryRelinquished, logevent.FamilyEnded,
		logevent.FamilySuspended, logevent.PeerHeard, logevent.FamilyResumed,
	}
}
