package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication/relay"
)

// KeyLags returns the replication lag of one key, or of all multi-Region keys if key is nil, for
// every pair of Regions that replicate it. Regions that do not respond are listed in silent.
//
// The keys' current states show which pairs are behind. For those, it reads the sender's event log to
// count the undelivered updates and measure how long they have waited.
func (c *Client) KeyLags(ctx context.Context, key *KeyName) (lags view.KeyLags, silent []string, err error) {
	lags, silent, err = c.keyLags(ctx, key)
	if err != nil {
		return nil, silent, err
	}
	return lags, silent, c.countUpdates(ctx, lags)
}

// PendingKeyLags is like [Client.KeyLags] for all keys, but returns only the pairs of Regions that are behind. It reads
// only the keys that the Regions' leaders report as pending, unless a report is missing or incomplete.
func (c *Client) PendingKeyLags(ctx context.Context) (lags view.KeyLags, silent []string, err error) {
	var ids []string
	backlogs := reporter{client: c}
	for _, report := range backlogs.poll(ctx, nil) {
		if report == nil || !report.PendingAll || len(report.Uncompared) > 0 {
			lags, silent, err = c.KeyLags(ctx, nil)
			return lags.Behind(), silent, err
		}
		for _, p := range report.Pending {
			ids = append(ids, p.Ref.KeyID)
		}
	}
	if len(ids) == 0 {
		return view.KeyLags{}, nil, nil
	}

	states, silent := c.multiRegionStates(ctx, ids)
	lags, err = c.lagsOfStates(states)
	if err != nil {
		return nil, silent, err
	}
	lags = lags.Behind()
	return lags, silent, c.countUpdates(ctx, lags)
}

// countUpdates sets the exact number and the age of the undelivered updates in lags, from their senders' event logs.
func (c *Client) countUpdates(ctx context.Context, lags view.KeyLags) error {
	now := map[string]int64{} // each Region's time, in Unix milliseconds
	clocks, _ := c.Clock(ctx) // the updates of a Region that does not respond get a waiting time of 0
	for _, clock := range clocks.Regions {
		if at, err := time.Parse(time.RFC3339, clock.Time); err == nil {
			now[clock.Region] = at.UnixMilli()
		}
	}
	for i := range c.Layout.Regions {
		r := &c.Layout.Regions[i]
		var pending view.KeyLags // the lags with updates that r has yet to deliver
		for _, l := range lags {
			undelivered := l.Records + l.Statuses // versions of the key's replicated state, and replica reports
			if l.From == r.Name && undelivered != 0 {
				pending = append(pending, l)
			}
		}
		if len(pending) == 0 {
			continue
		}
		events, err := c.eventsAbout(ctx, i, pending)
		if err != nil {
			return err
		}
		for _, l := range pending {
			l.Count(events[l.Key], now[r.Name]) // sets the count and the waiting time in this element of lags
		}
	}
	return nil
}

// maxKeyQueries is the number of keys up to which searching a Region's log for each costs less than fetching all of it.
const maxKeyQueries = 25

// eventsAbout fetches one Region's events for the keys in lags, grouped by key ID.
func (c *Client) eventsAbout(ctx context.Context, region int, lags view.KeyLags) (map[string][]adminapi.Event, error) {
	node, err := c.anyNode(ctx, &c.Layout.Regions[region])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	events := map[string][]adminapi.Event{}
	for _, l := range lags {
		events[l.Key] = nil
	}
	queries := []adminapi.EventQuery{{}}
	if len(events) <= maxKeyQueries {
		queries = nil
		for key := range events {
			queries = append(queries, adminapi.EventQuery{Key: key})
		}
	}
	for _, q := range queries {
		for e, err := range node.Events(ctx, q) {
			if err != nil {
				return nil, fmt.Errorf("%w: read the log of %s: %w", ErrUnknown, c.Layout.Regions[region].Name, err)
			}
			if about, ok := events[e.Key]; ok {
				events[e.Key] = append(about, e)
			}
		}
	}
	return events, nil
}

// keyLags computes per-key lag from current key states alone. Exact counts and durations need the
// event logs; KeyLags adds them.
func (c *Client) keyLags(ctx context.Context, key *KeyName) (lags view.KeyLags, silent []string, err error) {
	var states []adminapi.KeyState
	if key == nil {
		var held Holdings
		held, silent = c.Holdings(ctx)
		states = held.States
	} else if states, silent, err = c.oneKey(ctx, *key); err != nil {
		return nil, silent, err
	}
	lags, err = c.lagsOfStates(states)
	return lags, silent, err
}

// lagsOfStates is like [view.KeyLagsOf], and marks the pairs of Regions between which replication is paused.
func (c *Client) lagsOfStates(states []adminapi.KeyState) (view.KeyLags, error) {
	settings, err := c.ReplicationSettings()
	if err != nil {
		return nil, err
	}
	lags := view.KeyLagsOf(states)
	for _, l := range lags {
		l.Paused = settings.Pauses(l.From, l.To)
	}
	return lags, nil
}

// oneKey returns a multi-Region key's state in each Region that has the key.
func (c *Client) oneKey(ctx context.Context, key KeyName) (known []adminapi.KeyState, silent []string, err error) {
	states, silent, err := c.KeyStates(ctx, nil, key, adminapi.KeyQuery{})
	known = slices.DeleteFunc(states, func(s adminapi.KeyState) bool { return !s.Known })
	switch {
	case err != nil:
	case len(known) == 0 && len(silent) == 0:
		err = errkind.NotFound.Errorf("key %s was not found in any Region", key.ID)
	case len(known) > 0 && !known[0].Shared.MultiRegion:
		err = fmt.Errorf("%w: key %s is a single-Region key, so it has no replication lag", ErrUsage, key.ID)
	}
	return known, silent, err
}

// AwaitKeyConverged waits until every earlier write to the key has taken effect in every Region. Unlike
// [Client.AwaitConverged], it needs only the links that the key's updates take. It returns ErrUnknown if
// ctx is done first, or at once if the key is halted. The result is the key's last observed replication lag.
func (c *Client) AwaitKeyConverged(ctx context.Context, key KeyName) (lags view.KeyLags, err error) {
	var silent []string // the Regions that did not report in the last round
	var round converge.Round
	backlogs := reporter{client: c}
	// A round holds each Region's report of its replication backlog, narrowed to this key. The wait
	// calls pollRound until successive rounds show that no update is left.
	pollRound := func(ctx context.Context, previous converge.Round) (converge.Round, bool, error) {
		round = backlogs.poll(ctx, previous)
		currentLags, unreachable, err := c.reloaded().keyLags(ctx, &key)
		if ctx.Err() == nil { // keep the last complete round for the error message
			lags, silent = currentLags, round.Silent()
		}
		for region, report := range round {
			if report != nil {
				narrowToKey(report, region, key, currentLags)
			}
		}
		roundCounts := len(unreachable) == 0 // the key's state could be read in every Region
		return round, roundCounts, cmp.Or(checkNotHalted(round), err)
	}
	err = converge.Wait(ctx, c.StallTimeout, pollRound)
	if err == nil {
		backlogs.noteAbortedHandoffs(ctx, round, &key)
	}
	gaveUp := err != nil && (ctx.Err() != nil || errors.Is(err, converge.ErrStalled))
	if !gaveUp {
		return lags, err
	}
	// Query once more with a fresh timeout, so that the result includes exact counts and durations.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
	defer cancel()
	if counted, _, err := c.KeyLags(ctx, &key); err == nil {
		lags = counted
	}
	reason := cmp.Or(lags.WhyUnconverged(silent), unconfirmed) // what is still missing, or else a generic text
	return lags, fmt.Errorf("%w: key %s has not converged: %s", ErrUnknown, key.ID, reason)
}

// narrowToKey removes the other keys from a Region's report. It adds the updates that the key's
// states show to be missing, because a new leader learns of an unsent status report only from
// anti-entropy, which this wait does not require.
func narrowToKey(report *relay.Backlog, region string, key KeyName, lags view.KeyLags) {
	isOther := func(ref keyengine.Ref) bool {
		return ref.KeyID != key.ID || (key.Account != "" && ref.Account != key.Account)
	}
	report.Halted = slices.DeleteFunc(report.Halted, func(k keyengine.HaltedKey) bool { return isOther(k.Ref()) })
	ref := keyengine.Ref{KeyID: key.ID} // key may lack the account
	report.Received = slices.DeleteFunc(report.Received, isOther)
	for i := range report.Received {
		report.Received[i] = ref
	}
	report.Pending = slices.DeleteFunc(report.Pending, func(p relay.PendingKey) bool { return isOther(p.Ref) })
	for i := range report.Pending {
		report.Pending[i].Ref = ref
	}
	for _, l := range lags.Behind() {
		listed := slices.ContainsFunc(report.Pending, func(p relay.PendingKey) bool { return p.To == l.To })
		if l.From == region && !listed {
			report.Pending = append(report.Pending, relay.PendingKey{Ref: ref, To: l.To})
		}
	}
}
