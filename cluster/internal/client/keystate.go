package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// ParsePoint parses a point in a Region's history: an event log sequence number, an RFC 3339 time,
// or a time as `meridian events` prints it. A time without a date means its latest occurrence
// before now, which must be in Region time.
func ParsePoint(text string, now time.Time) (adminapi.KeyQuery, error) {
	if seq, err := strconv.ParseUint(text, 10, 64); err == nil && seq > 0 {
		return adminapi.KeyQuery{Seq: seq}, nil
	}
	for _, form := range []string{time.RFC3339, time.DateTime, time.TimeOnly} {
		at, err := time.Parse(form, text)
		if err != nil {
			continue
		}
		if form == time.TimeOnly { // today, or else yesterday
			year, month, day := now.UTC().Date()
			at = at.AddDate(year, int(month)-1, day-1)
			if at.After(now) {
				at = at.AddDate(0, 0, -1)
			}
		}
		if at.UnixMilli() > 0 {
			return adminapi.KeyQuery{AtMillis: at.UnixMilli()}, nil
		}
	}
	return adminapi.KeyQuery{}, fmt.Errorf(
		"%w: %.80q is neither a log sequence number such as 42 nor a time such as 2026-01-31T12:00:00Z or 13:08:13",
		ErrUsage, text,
	)
}

// RegionTime estimates the Regions' current time without contacting them: the local or configured
// fixed clock, plus the offset from `meridian clock advance`.
func (c *Client) RegionTime() time.Time {
	now := time.Now()
	if at := c.Layout.Fixed.Clock; at != nil {
		now = *at
	}
	return now.Add(time.Duration(c.Layout.ClockOffsetSeconds) * time.Second)
}

// RegionClock returns the clock that converts the times in the cluster's history of faults to Region time.
func (c *Client) RegionClock(h faultlog.History) faultlog.RegionClock {
	return h.RegionClock(c.ClockOffset(), c.Layout.Fixed.Clock)
}

// ClockOffset returns by how much the clock has been advanced, also since c was opened.
func (c *Client) ClockOffset() time.Duration {
	file, err := layout.ReadCluster(c.Dir)
	if err != nil { // the cluster was purged
		file = c.Layout
	}
	return time.Duration(file.ClockOffsetSeconds) * time.Second
}

// KeyStates fetches a key's current or past state from the given Regions (all, if empty). Regions
// that do not respond are listed in silent.
func (c *Client) KeyStates(
	ctx context.Context, regions []string, k KeyName, at adminapi.KeyQuery,
) (states []adminapi.KeyState, silent []string, err error) {
	targets, err := c.regions(regions)
	if err != nil {
		return nil, nil, err
	}
	at.Account = k.Account
	query := func(node *adminapi.Client, ctx context.Context) (adminapi.KeyState, error) {
		return node.Key(ctx, k.ID, at)
	}
	states, silent, err = queryRegions(ctx, targets, c.anyNode, replayTimeout, query)
	slices.Sort(silent)
	return states, silent, err
}
