package client

import (
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/relay"
)

// linkRecoveryTime is how long a link between Regions may stay down after a fault has ended. It allows for an
// election and two probes.
const linkRecoveryTime = 15 * time.Second

// unexplainedDownLinks returns the targets of the links that stay down, unless the target has no working leader or
// an injected fault may be the cause. The status shows those causes already.
func (c *Client) unexplainedDownLinks(links view.Lags, regions []view.RegionStatus) (targets []string) {
	for _, link := range links {
		canRespond := func(r view.RegionStatus) bool {
			return r.Region == link.To && r.Leader != "" && !r.WritesBlocked
		}
		if !link.StaysDown || !slices.ContainsFunc(regions, canRespond) {
			continue
		}
		history, _ := faultlog.Open(c.Dir, nil).Read() // without it, the link is still down
		recent := history.Since(time.Now().Add(-linkRecoveryTime)).Entries
		if !slices.ContainsFunc(recent, func(e faultlog.Entry) bool { return mayExplain(&e, &link) }) {
			targets = append(targets, link.To)
		}
	}
	return targets
}

// mayExplain reports whether e, which is active or has just ended, can keep a link between two leaders down.
func mayExplain(e *faultlog.Entry, link *relay.Lag) bool {
	from, to := slices.Contains(e.Regions, link.From), slices.Contains(e.Regions, link.To)
	switch e.Kind {
	case fault.Partition, fault.Delay, fault.Drop:
		return (from && to) || (to && !e.Active())
	case faultlog.Stopped, faultlog.Paused, faultlog.SyncPaused:
		return (from || to) && !e.Active()
	case faultlog.Recover, faultlog.Membership:
		return from || to
	}
	return false
}
