package controlapi

import (
	"errors"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// Clock is the current time on the Regions' adjustable clock, which drives key dates.
type Clock struct {
	Now time.Time `json:"now"`
	// the sum of all advances
	OffsetSeconds int64 `json:"offsetSeconds"`
	// of an advance: the deletions, rotations and expiries that it ran
	Due []view.DueEvent `json:"due,omitempty"`
	// of an advance: names the Regions that will catch up when they return
	Warning string `json:"warning,omitempty"`
}

// RegionClocks is the time of each Region, with its next scheduled action.
type RegionClocks struct {
	view.Clocks
	Unreachable []string `json:"unreachable,omitempty"` // Regions that did not respond
}

// Advance moves Region time forward.
type Advance struct {
	By string `json:"by"` // a whole number of seconds, such as 30d or 1h30m
}

func clockOf(c *operate.Cluster) Clock {
	now := c.Client()
	return Clock{Now: now.RegionTime().UTC().Truncate(time.Millisecond), OffsetSeconds: now.Layout.ClockOffsetSeconds}
}

func getClock(r request, _ none) (Clock, error) { return clockOf(r.cluster), nil }

func getRegionClocks(r request, _ none) (RegionClocks, error) {
	clocks, unreachable := r.cluster.Client().Clock(r.Context())
	return RegionClocks{Clocks: clocks, Unreachable: unreachable}, nil
}

// advanceClock must run exclusively. Concurrent advances add up only if each one starts from the
// offset that the previous one stored.
func advanceClock(r request, a Advance) (Clock, error) {
	d, err := operate.ParseSpan(a.By)
	if err != nil {
		return Clock{}, err
	}
	var due []view.DueEvent
	err = r.cluster.AdvanceClock(r.Context(), d, func(e view.DueEvent) error {
		due = append(due, e)
		return nil
	})
	clock := clockOf(r.cluster)
	clock.Due = due
	switch {
	case errors.Is(err, operate.ErrRegionUnreachable): // a stopped Region's clock catches up when it starts
		clock.Warning = withoutPrefix(err, operate.ErrUnknown)
	case err != nil:
		failure := asError(err)
		failure.Clock = &clock
		return Clock{}, failure
	}
	return clock, nil
}
