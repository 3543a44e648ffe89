package converge

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Poll fetches a round of reports, given the previous round, which is nil at first. It leaves out
// the pending keys that the wait is not for. If ready is false, the wait has another condition that
// does not hold yet, and the round does not count.
type Poll func(ctx context.Context, previous Round) (round Round, ready bool, err error)

// maxWait ends a wait that progress keeps renewing. While a backlog is too long to list, the updates of other
// clients count as progress too, and those may never end.
const maxWait = 10 * time.Minute

// ErrStalled is the timeout of [Wait].
var ErrStalled = fmt.Errorf("replication has stalled: %w", context.DeadlineExceeded)

// Wait polls until the earlier writes have taken effect in every Region. It returns poll's error,
// or ctx's if ctx is done first. If stallTimeout is positive, it returns ErrStalled once no Region has
// applied an update to a key that it waits for in that time, and after maxWait at the latest.
//
// Each poll returns a round: one report of the replication backlog per Region. The reports are not
// simultaneous, so one empty round proves nothing. A tracker compares successive rounds to decide which
// keys have converged. Wait polls again at once if the tracker needs only another round to compare, and backs
// off if it must wait for the Regions.
func Wait(ctx context.Context, stallTimeout time.Duration, poll Poll) error {
	var t tracker
	var previous Round
	start := time.Now()
	lastUpdate := start   // when a round last showed that replication advances
	lastProgress := start // when the tracker last needed no pause
	for first := true; ; first = false {
		pollStart := time.Now()
		round, ready, err := poll(ctx, previous) // ready is false until the caller's own conditions hold
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		if t.showsUpdates(round, previous, ready) {
			lastUpdate = time.Now()
		}
		usable := ready && round.isComplete() // every Region has reported all of its pending work
		if usable {
			t.observe(round)
		} else {
			t.skip()
		}
		if t.converged() {
			return nil
		}
		// The tracker learns from the first round, and from any that lists all updates since the previous one.
		informative := usable && (first || followsWithoutGap(round, previous))
		previous = round
		if informative && !t.waitsForRegions() {
			// Skipping the pause cannot spin, because a key converges within a bounded number of such rounds.
			lastProgress = time.Now()
			continue
		}
		stalled := time.Since(lastUpdate) >= stallTimeout || time.Since(start) >= maxWait
		if stallTimeout > 0 && stalled {
			return ErrStalled
		}
		stalledFor, pollTime := time.Since(lastProgress), time.Since(pollStart)
		pause(ctx, stalledFor, pollTime) // grows with both
	}
}

// pause spaces the rounds. It affects only how soon the wait notices convergence. Most waits are
// short, so the pause grows with the time waited without progress. A long wait also backs off after a
// slow round, because a leader cannot replicate while it lists its backlog.
func pause(ctx context.Context, waited, roundTime time.Duration) {
	longest := min(max(100*time.Millisecond, 10*roundTime), 5*time.Second)
	wake.Sleep(ctx, min(waited/8+100*time.Microsecond, longest))
}

// Fetch returns a leader's report. previous is the Region's report in the previous round, or nil.
func Fetch(ctx context.Context, leader *adminapi.Client, previous *relay.Backlog) (*relay.Backlog, error) {
	var since uint64
	if previous != nil {
		since = previous.Mark
	}
	report, err := leader.Backlog(ctx, since)
	if err != nil {
		return nil, err
	}
	return &report, nil
}

// Silent returns the Regions that have not reported, in order. That includes a Region that has
// peers but reports no links.
func (round Round) Silent() (regions []string) {
	for region, report := range round {
		if report == nil || (len(report.Links) == 0 && len(round) > 1) {
			regions = append(regions, region)
		}
	}
	slices.Sort(regions)
	return regions
}
