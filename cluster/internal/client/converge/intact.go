package converge

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication/relay"
)

// intactKeys finds out from the leaders which keys need no recovery, and remembers those. A Region that has lost part
// of its log either lacks a key that it once had, or suspends it until its peers have responded. Any other key is
// intact.
type intactKeys struct {
	known       map[regionalKey]bool
	newReplicas map[regionalKey]bool // their Regions may lack them without having lost them
	all         bool                 // a listing has shown every key to be intact
}

type regionalKey struct {
	region string
	ref    keyengine.Ref
}

func newIntactKeys() *intactKeys {
	return &intactKeys{known: map[regionalKey]bool{}, newReplicas: map[regionalKey]bool{}}
}

// allCompared reports whether anti-entropy can find no further key to recover. Each new leader repeats the comparison,
// which it cannot do behind a partition. In that case, allCompared compares the leaders' listings instead.
func (k *intactKeys) allCompared(ctx context.Context, round Round, leaders map[string]*adminapi.Client) bool {
	compared, blocked := true, false
	for _, report := range round {
		if report == nil {
			return false
		}
		isBlocked := func(l relay.Lag) bool { return !l.LinkUp && slices.Contains(report.Uncompared, l.To) }
		compared = compared && len(report.Uncompared) == 0
		blocked = blocked || slices.ContainsFunc(report.Links, isBlocked)
	}
	if blocked && !k.all && round.isComplete() {
		k.all = k.compareListings(ctx, leaders)
	}
	return compared || k.all
}

// compareListings reports whether each key that a leader has is intact there, and at its counterparts.
func (k *intactKeys) compareListings(ctx context.Context, leaders map[string]*adminapi.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, recoveryStallTimeout)
	defer cancel()

	var expected []regionalKey
	for region, leader := range leaders {
		for line, err := range leader.MultiRegionKeys(ctx) {
			if err != nil {
				return false
			}
			if line.Key == nil || line.Key.Own == nil || line.Key.Own.State == "Deleted" {
				continue
			}
			if len(line.Key.Own.AwaitedRegions) > 0 {
				return false
			}
			ref := keyengine.Ref{Account: line.Key.Shared.Account, KeyID: line.Key.KeyID}
			k.learn(regionalKey{region, ref}, line.Key)
			for _, holder := range append(counterparts(region, line.Key.Shared), region) {
				expected = append(expected, regionalKey{holder, ref})
			}
		}
	}
	isMissing := func(key regionalKey) bool {
		return leaders[key.region] != nil && !k.known[key] && !k.newReplicas[key]
	}
	return !slices.ContainsFunc(expected, isMissing)
}

// counterparts returns the Regions with which region compares a key: its primary or, for the primary, all members.
func counterparts(region string, key *adminapi.SharedState) (regions []string) {
	if key.Primary != region {
		return []string{key.Primary}
	}
	for _, m := range key.Members {
		if !m.Gone {
			regions = append(regions, m.Region)
		}
	}
	return regions
}

// dropOrdinaryUpdates removes the updates from round whose key is intact at both the sender and the receiver. They
// recover nothing, and a partition can block them for any time. To save requests, it stops at the first other update,
// for which the caller has to wait anyway.
func (k *intactKeys) dropOrdinaryUpdates(ctx context.Context, round Round, leaders map[string]*adminapi.Client) {
	if !round.isComplete() {
		return
	}
	for from, report := range round {
		for len(report.Pending) > 0 {
			update := report.Pending[0]
			for _, region := range []string{from, cmp.Or(update.To, from)} {
				key := regionalKey{region, update.Ref}
				if region != from && k.newReplicas[key] {
					continue
				}
				if !k.known[key] {
					k.fetch(ctx, leaders[region], key)
				}
				if !k.known[key] {
					return
				}
			}
			report.Pending = report.Pending[1:]
		}
	}
}

// fetch learns the state of one key from its Region's leader, if that responds.
func (k *intactKeys) fetch(ctx context.Context, leader *adminapi.Client, key regionalKey) {
	ctx, cancel := context.WithTimeout(ctx, recoveryStallTimeout)
	defer cancel()
	state, err := leader.Key(ctx, key.ref.KeyID, adminapi.KeyQuery{Account: key.ref.Account})
	if err == nil && state.Own != nil {
		k.learn(key, &state)
	}
}

// learn notes a key as intact if it has its material and awaits no peer. It also notes such a primary's new replicas.
func (k *intactKeys) learn(key regionalKey, state *adminapi.KeyState) {
	imported := state.Shared.Origin == "EXTERNAL" // no peer sends such material
	hasMaterial := imported || len(state.Own.Held) >= len(state.Shared.Materials)
	if !state.Own.Complete || !hasMaterial || len(state.Own.AwaitedRegions) > 0 {
		return
	}
	k.known[key] = true

	if state.Shared.Primary != key.region {
		return
	}
	for _, m := range state.Shared.Members {
		if isNewReplica(state, m) {
			k.newReplicas[regionalKey{m.Region, key.ref}] = true
		}
	}
}

// isNewReplica reports whether m has never reported to the primary. A primary has only the reports of the key's
// current epoch, so it cannot tell that of an older replica.
func isNewReplica(primary *adminapi.KeyState, m adminapi.ListedMember) bool {
	isItsReport := func(s adminapi.ReplicaStatus) bool { return s.From == m.Region && s.Incarnation == m.Incarnation }
	sameEpoch := epochOf(m.Incarnation) == epochOf(primary.Shared.Version)
	return sameEpoch && !slices.ContainsFunc(primary.Own.ReplicaStatuses, isItsReport)
}

// epochOf returns a key record's version without its last part, the sequence number.
func epochOf(version string) string { return version[:strings.LastIndex(version, ".")+1] }
