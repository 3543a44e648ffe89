package faultlog

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// RegionClock converts wall-clock times since the last reset to Region time, which is the clock of the events.
type RegionClock struct {
	offset   time.Duration
	fixed    *time.Time
	advances []Entry
}

// RegionClock returns the clock of a cluster whose Region time is now offset ahead of the wall clock or, if that
// is not nil, of the fixed time.
func (h History) RegionClock(offset time.Duration, fixed *time.Time) RegionClock {
	clock := RegionClock{offset: offset, fixed: fixed}
	for _, e := range h.Entries {
		if e.Kind == Clock {
			clock.advances = append(clock.advances, e)
		}
	}
	return clock
}

// IsFixed reports whether Region time moves only when it is advanced. It then cannot order faults and events.
func (c RegionClock) IsFixed() bool { return c.fixed != nil }

// At returns the Region time at a wall-clock time.
func (c RegionClock) At(wall time.Time) time.Time {
	t := wall
	if c.fixed != nil {
		t = *c.fixed
	}
	offset := c.offset
	for _, e := range slices.Backward(c.advances) {
		switch {
		case e.Begin.Before(wall):
		case e.Base != nil: // exact even if the advance is in progress, or has failed
			offset = *e.Base
		default:
			offset -= e.Span
		}
	}
	return t.Add(offset).UTC()
}

// Format is like At, in the format of the events.
func (c RegionClock) Format(wall time.Time) string { return adminapi.Time(c.At(wall).UnixMilli()) }

// SinceReset returns the entries that concern the cluster's current data.
func (h History) SinceReset() []Entry {
	for i, reset := range slices.Backward(h.Entries) {
		if reset.Kind != Reset || reset.Active() {
			continue
		}
		before := slices.DeleteFunc(slices.Clone(h.Entries[:i]), func(e Entry) bool {
			return !e.Active() && !e.End.After(reset.End)
		})
		return append(before, h.Entries[i+1:]...)
	}
	return slices.Clone(h.Entries)
}

// PartOfRegionFault reports whether entries[i] is a node that went down together with its whole Region,
// whose entry then follows.
func PartOfRegionFault(entries []Entry, i int) bool {
	e := &entries[i]
	region, _, isNode := strings.Cut(e.A, "/")
	for _, next := range entries[i+1:] {
		if !isNode || !next.Begin.Equal(e.Begin) {
			break
		}
		if next.ID == NodeID(e.Kind, region) {
			return true
		}
	}
	return false
}

// Sentences describes the beginning and the end of the fault.
func (f *Fault) Sentences() (beginning, end string) {
	link := fmt.Sprintf("The link between %s and %s", f.A, f.B)
	if f.OneWay {
		link = fmt.Sprintf("The link from %s to %s", f.A, f.B)
	}
	if symptom := faultspec.Lookup(string(f.Kind)).Symptom; symptom != "" {
		if f.Kind == fault.Partition {
			return link + " " + symptom, link + " is healed"
		}
		return link + " " + symptom, link + " no longer " + symptom
	}
	switch f.Kind {
	case Stopped, Paused:
		if strings.Contains(f.A, "/") {
			return "Node " + f.Text, "Node " + f.A + " is running again"
		}
		return f.A + " is unavailable", f.A + " is no longer " + string(f.Kind) // it may still lack a quorum
	case SyncPaused:
		return "Replication is paused in " + f.A, "Replication is resumed in " + f.A
	case Lag:
		profile := "The lag profile " + ProfileOf(f)
		return profile + " is active", profile + " has ended"
	case Request:
		return "Fault " + f.Text, "Fault rule " + f.ID + " has ended"
	}
	return f.Text, "Ended: " + f.Text
}
