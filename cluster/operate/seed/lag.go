package seed

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication/relay"
)

const (
	// convergeTimeout limits the wait for the last replication messages before the lag profile returns.
	convergeTimeout = 5 * time.Second
	// An exemption is a lease, so it also ends if the run is killed. A renewal also reaches a new leader.
	exemptionLease   = 2 * convergeTimeout
	exemptionRenewal = time.Second
)

// lagExemptions exempts the keys whose replicas a run waits for from the lag profile, which can delay a
// replica for hours, and forever if Region time is frozen. All other keys keep their delays.
type lagExemptions struct {
	leaders *LeaderCache

	mu    sync.Mutex
	keys  map[keyengine.Ref]bool
	nodes map[*adminapi.Client]string // the leaders that have an exemption, and their Regions
}

// newLagExemptions returns nil if no lag profile delays replication. The methods of nil do nothing.
func newLagExemptions(l *LeaderCache) *lagExemptions {
	settings, err := l.client.ReplicationSettings()
	if err != nil || settings.Lag.Instant() {
		return nil
	}
	return &lagExemptions{
		leaders: l,
		keys:    map[keyengine.Ref]bool{},
		nodes:   map[*adminapi.Client]string{},
	}
}

// renew exempts k at the leaders of its Regions. A leader that it does not reach leaves a wait to time out.
func (e *lagExemptions) renew(ctx context.Context, k *Key) {
	if e == nil {
		return
	}
	ref := keyengine.Ref{Account: k.Account, KeyID: k.ID}
	regions := []string{k.Region}
	for _, replica := range k.Replicas {
		regions = append(regions, replica.Region)
	}
	for _, region := range regions {
		_ = e.leaders.Do(ctx, region, func(ctx context.Context, leader *adminapi.Client) error {
			e.mu.Lock()
			e.keys[ref] = true
			e.nodes[leader] = region
			e.mu.Unlock()
			return leader.ExemptFromLag(ctx, ref, exemptionLease)
		})
	}
}

// close waits briefly for the exempt keys' last messages, and ends the exemptions even if ctx is canceled.
// No call of renew may be in progress.
func (e *lagExemptions) close(ctx context.Context) {
	if e == nil || len(e.keys) == 0 {
		return
	}
	waitCtx, cancel := context.WithTimeout(ctx, convergeTimeout)
	defer cancel()
	_ = converge.Wait(waitCtx, 0, e.pollBacklogs) // what is still pending continues under the profile

	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), electionWait)
	defer cancel()
	for node := range e.nodes {
		_ = node.EndLagExemptions(ctx) // otherwise they expire
	}
}

// pollBacklogs is a [converge.Poll] for the exempt keys and their Regions.
func (e *lagExemptions) pollBacklogs(ctx context.Context, previous converge.Round) (converge.Round, bool, error) {
	isOther := func(ref keyengine.Ref) bool { return !e.keys[ref] }
	round := converge.Round{}
	for _, region := range slices.Compact(slices.Sorted(maps.Values(e.nodes))) {
		round[region] = nil // until it reports
		_ = e.leaders.Do(ctx, region, func(ctx context.Context, leader *adminapi.Client) error {
			report, err := converge.Fetch(ctx, leader, previous[region])
			if err != nil {
				return err
			}
			report.Received = slices.DeleteFunc(report.Received, isOther)
			report.Pending = slices.DeleteFunc(report.Pending, func(p relay.PendingKey) bool { return isOther(p.Ref) })
			round[region] = report
			return nil
		})
	}
	return round, true, nil
}
