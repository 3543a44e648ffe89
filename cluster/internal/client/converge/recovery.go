package converge

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Limits of [AwaitRecovery]: without progress, and in all.
const (
	recoveryStallTimeout = 10 * time.Second
	recoveryTimeout      = 2 * time.Minute
)

// FindLeader connects to a Region's leader.
type FindLeader func(context.Context, *layout.Region) (*adminapi.Client, error)

// MayRecover reports whether any of the Regions has ever lost part of its log, and so may still be recovering keys.
func MayRecover(regions []layout.Region) bool {
	return slices.ContainsFunc(regions, func(r layout.Region) bool { return r.Life > 1 })
}

// AwaitRecovery waits until the Regions have compared their keys with each other, and have nothing to send each other
// about a key that one of them has yet to recover. By then, a recovering Region knows of every key that the others
// hold for it. AwaitRecovery waits neither for Regions that are not listed, nor for halted keys or a lag profile.
func AwaitRecovery(ctx context.Context, regions []layout.Region, find FindLeader) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()

	isListed := func(name string) bool {
		return slices.ContainsFunc(regions, func(r layout.Region) bool { return r.Name == name })
	}
	isUnlisted := func(name string) bool { return !isListed(name) }
	isBlocked := func(key relay.PendingKey) bool { return key.Idle || (key.To != "" && !isListed(key.To)) }
	isBusy := func(l relay.Lag) bool { return isListed(l.To) && l.PendingKeys > l.DelayedKeys+l.SaidKeys }

	intact := newIntactKeys()
	poll := func(ctx context.Context, previous Round) (Round, bool, error) {
		round := Round{}
		leaders := map[string]*adminapi.Client{}
		for _, r := range regions {
			leader, report := fetchFrom(ctx, &r, find, previous[r.Name])
			leaders[r.Name] = leader
			round[r.Name] = report
			if report == nil {
				continue
			}
			report.Pending = slices.DeleteFunc(report.Pending, isBlocked)
			report.PendingAll = report.PendingAll || !slices.ContainsFunc(report.Links, isBusy)
			report.Uncompared = slices.DeleteFunc(report.Uncompared, isUnlisted)
		}
		round.DropHalted()
		compared := intact.allCompared(ctx, round, leaders)
		intact.dropOrdinaryUpdates(ctx, round, leaders)
		return round, compared, nil
	}
	return Wait(ctx, recoveryStallTimeout, poll)
}

// fetchFrom returns a Region's leader and its report, which is nil if the Region does not report.
func fetchFrom(
	ctx context.Context, r *layout.Region, find FindLeader, previous *relay.Backlog,
) (*adminapi.Client, *relay.Backlog) {
	ctx, cancel := context.WithTimeout(ctx, recoveryStallTimeout)
	defer cancel()
	leader, err := find(ctx, r)
	if err != nil {
		return nil, nil
	}
	report, _ := Fetch(ctx, leader, previous)
	return leader, report
}
