package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Lag fetches each Region's outgoing replication lag from its leader. Regions that do not respond
// are listed in silent.
func (c *Client) Lag(ctx context.Context) (lags view.Lags, silent []string) {
	c = c.reloaded() // membership can change while a caller polls
	regions, _ := c.regions(nil)
	responses, silent, _ := queryRegions(ctx, regions, c.Leader, adminTimeout, (*adminapi.Client).Lag)
	return append(view.Lags{}, slices.Concat(responses...)...), silent
}

// AwaitConverged waits until every earlier write has taken effect in every Region, and no Region reports a
// link as down. A link may be down nevertheless: its last probe can be seconds old, and an in-memory server
// does not probe the links that no key needs.
//
// AwaitConverged does not wait for later writes, so the lags that it returns need not be zero.
// It returns ErrUnknown if ctx is done first, after c.StallTimeout without progress, or at once if a key is halted.
// It reports aborted moves of a primary through c.Note.
func (c *Client) AwaitConverged(ctx context.Context) (view.Lags, error) {
	var round converge.Round
	reports := reporter{client: c}
	poll := func(ctx context.Context, previous converge.Round) (converge.Round, bool, error) {
		round = reports.poll(ctx, previous)
		return round, linksReady(round), checkNotHalted(round)
	}
	err := converge.Wait(ctx, c.StallTimeout, poll)
	if err == nil {
		reports.noteAbortedHandoffs(ctx, round, nil)
		return c.linksOf(round), nil
	}
	if errors.Is(err, errHalted) {
		return c.linksOf(round), err
	}
	if errors.Is(err, context.DeadlineExceeded) { // the last round may have been cut short
		round = (&reporter{client: c}).poll(context.WithoutCancel(ctx), nil)
	}
	lags := c.linksOf(round)
	reason := cmp.Or(lags.WhyUnconverged(round.Silent()), unconfirmed)
	return lags, fmt.Errorf("%w: %w: %s", ErrUnknown, converge.ErrNotConverged, reason)
}

// unconfirmed explains a timeout after which nothing is pending.
const unconfirmed = "the timeout expired before convergence could be confirmed"

// linksReady reports whether every link is up, and has been checked by anti-entropy.
func linksReady(round converge.Round) bool {
	isDown := func(l relay.Lag) bool { return !l.LinkUp }
	for _, report := range round {
		if report != nil && (len(report.Uncompared) > 0 || slices.ContainsFunc(report.Links, isDown)) {
			return false
		}
	}
	return true
}

// linksOf returns the links of the Regions that reported, in the order of [Client.Lag].
func (c *Client) linksOf(round converge.Round) view.Lags {
	lags := view.Lags{}
	for _, region := range c.reloaded().Layout.Names() {
		if report := round[region]; report != nil {
			lags = append(lags, report.Links...)
		}
	}
	return lags
}

// reporter fetches the reports for one wait for convergence.
type reporter struct {
	client  *Client
	leaders sync.Map // *adminapi.Client by Region, for as long as that node reports
}

// poll fetches a round of reports from all Regions.
func (r *reporter) poll(ctx context.Context, previous converge.Round) converge.Round {
	c := r.client.reloaded() // membership can change during the wait
	reports := make([]*relay.Backlog, len(c.Layout.Regions))
	var fetches sync.WaitGroup
	for i := range reports {
		region := &c.Layout.Regions[i]
		fetches.Go(func() { reports[i] = r.fetch(ctx, c, region, previous[region.Name]) })
	}
	fetches.Wait()
	round := converge.Round{}
	for i, report := range reports {
		round[c.Layout.Regions[i].Name] = report
	}
	return round
}

// fetch returns a Region's report, or nil if it does not report.
func (r *reporter) fetch(
	ctx context.Context, c *Client, region *layout.Region, previous *relay.Backlog,
) *relay.Backlog {
	cached, _ := r.leaders.LoadAndDelete(region.Name)
	leader, ok := cached.(*adminapi.Client)
	if !ok {
		var err error
		if leader, err = c.Leader(ctx, region); err != nil {
			return nil
		}
	}
	ctx, cancel := leader.WhileReady(ctx, adminTimeout)
	defer cancel()
	report, err := converge.Fetch(ctx, leader, previous)
	if err != nil {
		return nil
	}
	r.leaders.Store(region.Name, leader)
	report.Pending = slices.DeleteFunc(report.Pending, func(p relay.PendingKey) bool {
		return !arn.IsMultiRegion(p.Ref.KeyID) // its scheduled work concerns no other Region
	})
	for _, key := range report.Halted { // even in a recovered Region, it has yet to catch up
		report.Pending = append(report.Pending, relay.PendingKey{Ref: key.Ref()})
	}
	return report
}
