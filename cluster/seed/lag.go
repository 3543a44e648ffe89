package seed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/converge"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/replication/lagprofile"
	"github.com/meridian-kms/meridian/replication/relay"
)

const (
	// settleTimeout limits the wait for the last replication messages before the lag profile returns.
	settleTimeout = 5 * time.Second
	// An exemption is a lease, so it also ends if the run is killed. A renewal also reaches a new leader.
	exemptionLease   = 2 * settleTimeout
	exemptionRenewal = time.Second
)

// lagExemptions exempts the keys whose replicas a run waits for from the lag profile, which can delay a
// replica for hours, and forever if Region time is frozen. All other keys keep their delays.
type lagExemptions struct {
	leaders *leaders

	mu    sync.Mutex
	keys  map[keyengine.Ref]bool
	nodes map[*control.Client]string // the leaders that have an exemption, and their Regions
	// suspended holds the leaders of an older release, which delay no key until close restores the profile.
	suspended map[*control.Client]bool
}

// newLagExemptions returns nil if no lag profile delays replication. The methods of nil do nothing.
func newLagExemptions(l *leaders) *lagExemptions {
	settings, err := l.client.ReplicationSettings()
	if err != nil || settings.Lag.Instant() {
		return nil
	}
	return &lagExemptions{
		leaders:   l,
		keys:      map[keyengine.Ref]bool{},
		nodes:     map[*control.Client]string{},
		suspended: map[*control.Client]bool{},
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
		_ = e.leaders.do(ctx, region, func(ctx context.Context, leader *control.Client) error {
			e.mu.Lock()
			e.keys[ref] = true
			e.nodes[leader] = region
			e.mu.Unlock()
			err := leader.ExemptFromLag(ctx, ref, exemptionLease)
			rejection, ok := errors.AsType[*control.ResponseError](err)
			if ok && rejection.Status == http.StatusNotFound {
				return e.suspend(ctx, region, leader)
			}
			return err
		})
	}
}

// suspend removes all delays at a leader of an older release, which cannot exempt one key. It changes only
// the leader's memory, so a run that is killed cannot lose the stored profile.
func (e *lagExemptions) suspend(ctx context.Context, region string, leader *control.Client) error {
	c := e.leaders.client
	settings, err := c.ReplicationSettings()
	if err != nil {
		return err
	}
	e.mu.Lock()
	if !e.suspended[leader] {
		c.Note("seed: the leader of %s runs an older release, so its lag profile is suspended for all keys "+
			"until seeding ends; if this command is killed, repeat `meridian lag set`", region)
	}
	e.suspended[leader] = true
	e.mu.Unlock()
	settings.Lag = lagprofile.Profile{} // the version stays, so a concurrent change of the settings wins
	_, err = leader.SetReplicationSettings(ctx, settings)
	return err
}

// close waits briefly for the exempt keys' last messages, and ends the exemptions even if ctx is canceled.
// No call of renew may be in progress.
func (e *lagExemptions) close(ctx context.Context) error {
	if e == nil || len(e.keys) == 0 {
		return nil
	}
	settle, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	_ = converge.Wait(settle, e.pollBacklogs) // what is still pending continues under the profile

	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), electionWait)
	defer cancel()
	err := e.restoreSuspended(ctx) // first, because a suspension does not expire
	for node := range e.nodes {
		_ = node.EndLagExemptions(ctx) // otherwise they expire
	}
	return err
}

// restoreSuspended undoes every call of suspend.
func (e *lagExemptions) restoreSuspended(ctx context.Context) (failure error) {
	for node := range e.suspended {
		settings, err := e.leaders.client.ReplicationSettings()
		if err == nil {
			_, err = node.SetReplicationSettings(ctx, settings)
		}
		if err != nil && !notExecuted(err) { // a stopped node reads the stored profile when it starts
			failure = fmt.Errorf("restore the lag profile: %w; repeat `meridian lag set`", err)
		}
	}
	return failure
}

// pollBacklogs is a [converge.Poll] for the exempt keys and their Regions.
func (e *lagExemptions) pollBacklogs(ctx context.Context, previous converge.Round) (converge.Round, bool, error) {
	isOther := func(ref keyengine.Ref) bool { return !e.keys[ref] }
	round := converge.Round{}
	for _, region := range slices.Compact(slices.Sorted(maps.Values(e.nodes))) {
		round[region] = nil // until it reports
		_ = e.leaders.do(ctx, region, func(ctx context.Context, leader *control.Client) error {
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
