package faultlog

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestRegionClock(t *testing.T) {
	start := time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC)
	advance := func(at, span time.Duration, base *time.Duration) Entry {
		return Entry{Fault: Fault{Rule: fault.Rule{Kind: Clock}, Span: span, Base: base}, Begin: start.Add(at)}
	}
	h := History{Entries: []Entry{
		advance(10*time.Second, time.Hour, nil),
		advance(20*time.Second, 24*time.Hour, new(time.Hour)), // in progress
	}}
	clock := h.RegionClock(3*time.Hour, nil)
	for wall, want := range map[time.Duration]time.Duration{
		5 * time.Second:  0,
		15 * time.Second: time.Hour,
		20 * time.Second: time.Hour,
		25 * time.Second: 3 * time.Hour,
	} {
		if got := clock.At(start.Add(wall)).Sub(start.Add(wall)); got != want {
			t.Errorf("after %v, Region time is %v ahead, want %v", wall, got, want)
		}
	}
}
