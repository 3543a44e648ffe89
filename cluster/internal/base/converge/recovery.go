package converge

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Limits of [AwaitRecovery]: without progress, and in all.
const (
	recoveryStallTimeout = 10 * time.Second
	recoveryTimeout      = 2 * time.Minute
)

// FindLeader connects to a Region's leader.
type FindLeader func(context.Context, *layout.Region) (*control.Client, error)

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
	isBlocked := func(key relay.PendingKey) bool { return key.Idle || (key.To != "" && !isListed(key.To)) }
	isBusy := func(l relay.Lag) bool { return isListed(l.To) && l.PendingKeys > l.DelayedKeys+l.SaidKeys }

	intact := intactKeys{}
	poll := func(ctx context.Context, previous Round) (Round, bool, error) {
		round, compared := Round{}, true
		leaders := map[string]*control.Client{}
		for _, r := range regions {
			leader, report := fetchFrom(ctx, &r, find, previous[r.Name])
			leaders[r.Name] = leader
			round[r.Name] = report
			if report == nil {
				continue
			}
			report.Pending = slices.DeleteFunc(report.Pending, isBlocked)
			report.PendingAll = report.PendingAll || !slices.ContainsFunc(report.Links, isBusy)
			compared = compared && !slices.ContainsFunc(report.Uncompared, isListed)
		}
		round.DropHalted()
		intact.dropOrdinaryUpdates(ctx, round, leaders)
		return round, compared, nil
	}
	return WaitWhileProgressing(ctx, recoveryStallTimeout, poll)
}

// fetchFrom returns a Region's leader and its report, which is nil if the Region does not report.
func fetchFrom(
	ctx context.Context, r *layout.Region, find FindLeader, previous *relay.Backlog,
) (*control.Client, *relay.Backlog) {
	ctx, cancel := context.WithTimeout(ctx, recoveryStallTimeout)
	defer cancel()
	leader, err := find(ctx, r)
	if err != nil {
		return nil, nil
	}
	report, _ := Fetch(ctx, leader, previous)
	return leader, report
}

// intactKeys is the set of keys that are known to need no recovery in a Region. A Region that has lost part of its log
// either lacks a key, or suspends it until its peers have responded. Any other key is intact.
type intactKeys map[regionalKey]bool

type regionalKey struct {
	region string
	ref    keyengine.Ref
}

// dropOrdinaryUpdates removes the updates from round whose key is intact at both the sender and the receiver. They
// recover nothing, and a partition can block them for any time. To save requests, it stops at the first other update,
// for which the caller has to wait anyway.
func (intact intactKeys) dropOrdinaryUpdates(ctx context.Context, round Round, leaders map[string]*control.Client) {
	if !round.isComplete() {
		return
	}
	for from, report := range round {
		for len(report.Pending) > 0 {
			update := report.Pending[0]
			for _, region := range []string{from, cmp.Or(update.To, from)} {
				key := regionalKey{region, update.Ref}
				if !intact[key] {
					intact[key] = isIntact(ctx, leaders[region], update.Ref)
				}
				if !intact[key] {
					return
				}
			}
			report.Pending = report.Pending[1:]
		}
	}
}

// isIntact reports whether a leader confirms that it has a key and its material, and awaits no peer for it.
func isIntact(ctx context.Context, leader *control.Client, ref keyengine.Ref) bool {
	ctx, cancel := context.WithTimeout(ctx, recoveryStallTimeout)
	defer cancel()
	state, err := leader.Key(ctx, ref.KeyID, control.Point{Account: ref.Account})
	if err != nil || state.Own == nil {
		return false
	}
	imported := state.Shared.Origin == "EXTERNAL" // no peer sends such material
	hasMaterial := imported || len(state.Own.Held) >= len(state.Shared.Materials)
	return state.Own.Complete && hasMaterial && len(state.Own.Awaits) == 0
}
