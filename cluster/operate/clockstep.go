package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/relay"
)

// stepTimeout limits how long AdvanceClock waits at each step while neither scheduled work nor replication
// makes progress.
const stepTimeout = 10 * time.Second

// linkStartupGrace is how long a replication link may take to come up in a cluster that has just
// started.
const linkStartupGrace = 2 * time.Second

// linkReturnGrace is how long an advance waits for a link that is down without an injected fault, as just after a
// Region has started. It exceeds the longest interval between a link's probes.
const linkReturnGrace = 6 * time.Second

// ErrRegionUnreachable means that AdvanceClock succeeded except for unreachable Regions, which catch up when
// they return.
var ErrRegionUnreachable = errors.New("could not be reached; the clock will catch up when the Region returns")

// ErrNotAdvanced means that AdvanceClock changed nothing, because a Region with a remote voter is unreachable.
var ErrNotAdvanced = errors.New("the clock was not advanced")

// AdvanceClock advances Region time by d in all Regions. It steps from one scheduled event (such as
// a key deletion or rotation) to the next, and at each step waits until the work is done and
// replicated over all working links. It calls show for each event, in order.
//
// No Region moves by more than d. If one is ahead of the others, d must be large enough to align them.
//
// Unreachable Regions are skipped and named in the error. They catch up when they return. A Region with a voter on
// another machine could first act at its old time, so the clock does not move without it, unless it is fenced.
func (c *Cluster) AdvanceClock(ctx context.Context, d time.Duration, show func(view.DueEvent) error) (err error) {
	s := c.newClockStepper()
	s.each(ctx, readInitialState)
	if len(s.unreachable()) == len(s.regions) {
		return errkind.Conflict.Errorf("no Region responds, so the clock was not advanced: %w", s.regions[0].err)
	}
	if name := s.missingRemote(); name != "" {
		return errkind.Conflict.Errorf("%w, because %s does not respond, and its nodes on other machines would miss "+
			"that: bring it back as `meridian status` advises, or, if it is gone for good, run "+
			"`meridian fence %[2]s --lost`", ErrNotAdvanced, name)
	}
	// Region time is the system clock plus an offset. A Region has the cluster's, unless it was recovered from a backup
	// with a later clock. cluster.json is read after the clocks, because a concurrent advance writes it before them.
	baseMillis := c.reloaded().File.ClockOffsetSeconds * 1000
	targetMillis := baseMillis + d.Milliseconds()
	if err := c.checkAligns(ctx, s.clocks(), baseMillis, targetMillis); err != nil {
		return err
	}
	if targetMillis > maxOffset*1000 {
		return fmt.Errorf("%w: the clock is already %s ahead, and the maximum offset is %s",
			ErrUsage, view.FormatSeconds(baseMillis/1000), view.FormatSeconds(maxOffset))
	}
	action := faultlog.Action(faultlog.Clock, "", "the clock is advanced by "+view.FormatSeconds(int64(d/time.Second)))
	action.Span = d
	action.Base = new(time.Duration(baseMillis) * time.Millisecond)
	end := c.faultHistory().During(action)
	defer func() { end(err) }()
	var timeouts []string
	awaitIdle := func() {
		if pending := s.awaitIdle(ctx); pending != "" {
			timeouts = append(timeouts, pending)
			c.Note("timed out waiting for pending work, continuing: %s", pending)
		}
	}
	// Let pending work finish first. Otherwise the jump could make a change of primary Region time out.
	s.faults, _ = c.Client().Faults() // the nodes report an unreadable table
	s.linksUpBy = time.Now().Add(linkReturnGrace)
	awaitIdle()
	s.started = true // later calls of awaitIdle do not wait for links between Regions that are not up yet
	offsetMillis := baseMillis
	for offsetMillis < targetMillis && ctx.Err() == nil && s.missingRemote() == "" {
		offsetMillis = nextOffset(s.clocks(), targetMillis)
		// A Region that misses this step catches up with the offset in cluster.json.
		if err := c.recordOffset(offsetMillis / 1000); err != nil {
			return err
		}
		// Move all clocks close to this offset first, so that no Region receives an event with a
		// timestamp ahead of its own clock.
		s.each(ctx, advanceUntilDue(offsetMillis, targetMillis))
		s.each(ctx, advanceTo(offsetMillis, targetMillis))
		awaitIdle()
		for _, event := range s.dueEvents(ctx) {
			if err := show(event); err != nil {
				return err
			}
		}
	}
	if name := s.missingRemote(); name != "" {
		return unfinishedAdvance(name, targetMillis-max(offsetMillis, baseMillis))
	}
	return s.result(ctx, timeouts)
}

// missingRemote returns an unreachable Region that has a voter on another machine and is not fenced, or "". That voter
// has only a copy of cluster.json.
func (s *clockStepper) missingRemote() string {
	for _, rc := range s.regions {
		if rc.err != nil && rc.region.HasRemoteVoter() && !rc.region.Fenced {
			return rc.region.Name
		}
	}
	return ""
}

// unfinishedAdvance returns the error of an advance that has stopped remainingMillis before its target, because a
// Region with a remote voter failed.
func unfinishedAdvance(region string, remainingMillis int64) error {
	steps := "`meridian start " + region + "`"
	if remainingMillis > 0 {
		steps += ", and then `meridian clock advance " + view.FormatSeconds(remainingMillis/1000) + "`"
	}
	return fmt.Errorf("%w: %s stopped responding during the advance, and its nodes on other machines may still use "+
		"the old time. Before clients use it, finish the advance with %s", ErrUnknown, region, steps)
}

// nextOffset returns the earliest clock offset at which any Region has scheduled work, capped at
// target. Offsets are in milliseconds, rounded up to whole seconds. The result exceeds that
// Region's current offset, so AdvanceClock always makes progress.
func nextOffset(clocks []adminapi.Clock, target int64) int64 {
	next := target
	for _, k := range clocks {
		if due, ok := dueOffset(k); ok {
			next = min(next, due)
		}
	}
	return next
}

// dueOffset returns the clock offset of a Region's next scheduled work in milliseconds, rounded up
// to whole seconds. ok is false if nothing is scheduled.
func dueOffset(c adminapi.Clock) (offset int64, ok bool) {
	if c.Next == nil {
		return 0, false
	}
	ms := c.OffsetMillis + c.Next.AtMillis - c.TimeMillis
	return (ms + 999) / 1000 * 1000, true
}

// clockStepper advances the clocks of all Regions in lockstep through their leaders.
type clockStepper struct {
	regions []*regionClock
	started bool // whether advancing has started

	faults    linkfault.Faults // injected before the advance
	linksUpBy time.Time        // the end of linkReturnGrace

	stalled map[update]bool // a step has timed out on these, so no later one waits for them
}

// update is a key that one Region has yet to replicate to another.
type update struct {
	from, to string
	ref      keyengine.Ref
}

// updatesOf returns the pending updates in a round.
func updatesOf(round converge.Round) map[update]bool {
	updates := map[update]bool{}
	for region, report := range round {
		if report == nil {
			continue
		}
		for _, key := range report.Pending {
			if key.To != "" {
				updates[update{region, key.To, key.Ref}] = true
			}
		}
	}
	return updates
}

// regionClock is one Region's state in a clockStepper.
type regionClock struct {
	c       *Cluster
	region  *layout.Region
	leader  *adminapi.Client // cached; nil if unknown
	err     error            // non-nil once the Region is unreachable
	clock   adminapi.Clock   // most recent reading
	report  *relay.Backlog   // most recent; nil if the leader did not report
	lastSeq uint64           // sequence number of the last log record read
	events  []adminapi.Event
}

// leaderOp is an operation on a Region's leader.
type leaderOp func(ctx context.Context, rc *regionClock) error

func (c *Cluster) newClockStepper() *clockStepper {
	s := &clockStepper{stalled: map[update]bool{}}
	regions := c.snapshot().Regions
	for i := range regions {
		s.regions = append(s.regions, &regionClock{c: c, region: &regions[i]})
	}
	return s
}

// try runs op once on the Region's leader, discovering the leader if necessary.
func (rc *regionClock) try(ctx context.Context, op leaderOp) (err error) {
	if rc.leader == nil {
		if rc.leader, err = rc.c.Client().Leader(ctx, rc.region); err != nil {
			return err
		}
	}
	ctx, cancel := rc.leader.WhileReady(ctx, adminTimeout)
	defer cancel()
	if err = op(ctx, rc); err != nil {
		rc.leader = nil // leadership may have moved
	}
	return err
}

// retry runs op on the Region's leader. While the Region has a quorum, it retries for up to pushTimeout after
// the first failure.
func (rc *regionClock) retry(ctx context.Context, op leaderOp) error {
	var firstFailure time.Time
	for backoff := client.NewBackoff(); ; {
		err := rc.try(ctx, op)
		if err == nil || !rc.c.hasQuorum(rc.region.Name) {
			return err
		}
		if firstFailure.IsZero() {
			firstFailure = time.Now()
		}
		waitErr := backoff.Wait(ctx)
		if waitErr != nil || time.Since(firstFailure) >= pushTimeout {
			return fmt.Errorf("%w: %s does not respond: %w", ErrUnknown, rc.region.Name, err)
		}
	}
}

// each runs op concurrently on all reachable Regions. A Region where op fails is marked unreachable
// and skipped from then on.
func (s *clockStepper) each(ctx context.Context, op leaderOp) {
	var g errgroup.Group
	for _, rc := range s.regions {
		if rc.err == nil {
			g.Go(func() error {
				if err := rc.retry(ctx, op); err != nil && ctx.Err() == nil {
					rc.err = err
				}
				return nil
			})
		}
	}
	_ = g.Wait()
}

// unreachable returns the names of the Regions that were marked unreachable.
func (s *clockStepper) unreachable() (names []string) {
	for _, rc := range s.regions {
		if rc.err != nil {
			names = append(names, rc.region.Name)
		}
	}
	return names
}

// clocks returns the latest clock readings of the reachable Regions.
func (s *clockStepper) clocks() (clocks []adminapi.Clock) {
	for _, rc := range s.regions {
		if rc.err == nil {
			clocks = append(clocks, rc.clock)
		}
	}
	return clocks
}

// readInitialState records the Region's last log sequence number and reads its clock.
func readInitialState(ctx context.Context, rc *regionClock) error {
	s, err := rc.leader.Status(ctx)
	if err != nil {
		return err
	}
	rc.lastSeq = s.Seq
	return readClock(ctx, rc)
}

// readClock reads the Region's clock.
func readClock(ctx context.Context, rc *regionClock) (err error) {
	rc.clock, err = rc.leader.Clock(ctx)
	return err
}

// readReport fetches the Region's report for a wait for convergence. A leader that responds but
// cannot report yet leaves the Region pending, not unreachable.
func readReport(ctx context.Context, rc *regionClock) (err error) {
	rc.report, err = converge.Fetch(ctx, rc.leader, rc.report)
	if _, responded := errors.AsType[*adminapi.ResponseError](err); responded {
		rc.leader = nil // leadership may have moved
		return nil
	}
	return err
}

// unknownTarget is the target of a Region that catches up with an advance.
const unknownTarget = 0

// advanceTo returns an operation that sets a Region's clock offset, in milliseconds. target is the offset at
// which the whole advance ends, or unknownTarget.
func advanceTo(offset, target int64) leaderOp {
	return func(ctx context.Context, rc *regionClock) (err error) {
		rc.clock, err = rc.leader.StepClock(ctx, adminapi.ClockOffset{OffsetMillis: offset, TargetMillis: target})
		return err
	}
}

// advanceUntilDue returns an operation that advances a Region's clock toward offset, but stops one second
// before its next scheduled work.
func advanceUntilDue(offset, target int64) leaderOp {
	return func(ctx context.Context, rc *regionClock) error {
		near := offset
		if due, ok := dueOffset(rc.clock); ok && due <= offset {
			near = due - 1000
		}
		if near <= rc.clock.OffsetMillis {
			return nil
		}
		return advanceTo(near, target)(ctx, rc)
	}
}

// awaitIdle waits until scheduled work and replication are done. If neither makes progress for stepTimeout, it
// describes whatever is still pending. It also reads the clocks, for the next scheduled work.
//
// A recovery that waits for a Region which is cut off queries the others without end. So while one is, messages alone
// are no progress: the pending updates must change.
func (s *clockStepper) awaitIdle(ctx context.Context) (pending string) {
	var updates map[update]bool
	var changed time.Time
	poll := func(ctx context.Context, _ converge.Round) (converge.Round, bool, error) {
		s.each(ctx, readReport)
		round := s.round()
		if now := updatesOf(round); len(now) == 0 || !maps.Equal(now, updates) || !s.anyDisconnected() {
			updates, changed = now, time.Now()
		}
		if time.Since(changed) >= stepTimeout {
			changed = time.Now()
			return nil, false, converge.ErrStalled
		}
		return round, true, nil
	}
	for {
		overdue := s.firstOverdue()
		err := converge.Wait(ctx, stepTimeout, poll)
		s.each(ctx, readClock)
		if err == nil {
			return ""
		}
		scheduledWorkStalled := slices.Equal(overdue, s.firstOverdue())
		if scheduledWorkStalled || ctx.Err() != nil {
			round := s.round()
			maps.Copy(s.stalled, updatesOf(round))
			return cmp.Or(describePending(round), "updates are still moving between Regions")
		}
	}
}

// anyDisconnected reports whether a Region is unreachable, or has reported a link as down.
func (s *clockStepper) anyDisconnected() bool {
	isDown := func(l relay.Lag) bool { return !l.LinkUp }
	return slices.ContainsFunc(s.regions, func(rc *regionClock) bool {
		return rc.err != nil || (rc.report != nil && slices.ContainsFunc(rc.report.Links, isDown))
	})
}

// firstOverdue returns the key with the oldest overdue work in each reachable Region, as of its latest clock
// reading.
func (s *clockStepper) firstOverdue() (keys []string) {
	for _, clock := range s.clocks() {
		keys = append(keys, clock.FirstOverdue)
	}
	return keys
}

// round returns the latest reports of the reachable Regions, without the work that cannot make
// progress before the clock moves on or a fault ends.
func (s *clockStepper) round() converge.Round {
	round := converge.Round{}
	for _, rc := range s.regions {
		if rc.err == nil {
			round[rc.region.Name] = s.withoutBlocked(rc.region.Name, rc.report)
		}
	}
	round.DropHalted()
	return round
}

func (s *clockStepper) withoutBlocked(region string, all *relay.Backlog) *relay.Backlog {
	if all == nil {
		return nil
	}
	blocked := s.unreachable()
	sendable := 0
	for _, l := range all.Links {
		if !l.LinkUp && !s.awaitsLink(l) {
			blocked = append(blocked, l.To)
		}
		if !slices.Contains(blocked, l.To) {
			sendable += l.PendingKeys - l.DelayedKeys - l.SaidKeys
		}
	}
	report := *all
	report.Pending = slices.DeleteFunc(slices.Clone(all.Pending), func(key relay.PendingKey) bool {
		return key.Idle || slices.Contains(blocked, key.To) || s.stalled[update{region, key.To, key.Ref}]
	})
	report.PendingAll = all.PendingAll || sendable == 0 // the keys beyond the list's limit are blocked too
	return &report
}

// awaitsLink reports whether a link that is down may be about to come up, so that the first step should wait for it.
func (s *clockStepper) awaitsLink(l relay.Lag) bool {
	if s.started || l.Paused {
		return false
	}
	starting := l.OldestMillis < linkStartupGrace.Milliseconds()
	returning := len(s.faults.Between(l.From, l.To)) == 0 && time.Now().Before(s.linksUpBy)
	return starting || returning
}

// describePending describes the overdue work and the unreplicated updates in a round.
func describePending(round converge.Round) string {
	var parts []string
	for _, region := range round.Silent() {
		parts = append(parts, region+" has not reported")
	}
	for _, region := range slices.Sorted(maps.Keys(round)) {
		if round[region] == nil {
			continue
		}
		keys := map[string]int{} // by peer
		for _, key := range round[region].Pending {
			keys[key.To]++
		}
		for _, peer := range slices.Sorted(maps.Keys(keys)) {
			if peer == "" {
				parts = append(parts, region+" has overdue scheduled work")
			} else {
				parts = append(parts, view.PendingText(region, peer, keys[peer]))
			}
		}
	}
	return strings.Join(parts, "; ")
}

// dueEvents returns the scheduled events that fired since the previous call, in time order.
func (s *clockStepper) dueEvents(ctx context.Context) (events []view.DueEvent) {
	s.each(ctx, readEvents)
	for _, rc := range s.regions {
		for _, e := range rc.events {
			if f, ok := view.DueEventOf(e); ok {
				events = append(events, f)
			}
		}
		rc.events = nil
	}
	slices.SortStableFunc(events, func(a, b view.DueEvent) int { return strings.Compare(a.Time, b.Time) })
	return events
}

// readEvents fetches the Region's events after the last one read.
func readEvents(ctx context.Context, rc *regionClock) error {
	var events []adminapi.Event
	for e, err := range rc.leader.Events(ctx, adminapi.EventQuery{From: rc.lastSeq + 1}) {
		if err != nil {
			return err
		}
		events = append(events, e)
	}
	rc.events = events
	if len(events) > 0 {
		rc.lastSeq = events[len(events)-1].Seq
	}
	return nil
}

// result combines timeouts, cancellation and unreachable Regions into one error. The error matches
// ErrRegionUnreachable only if unreachable Regions were the sole problem.
func (s *clockStepper) result(ctx context.Context, timeouts []string) error {
	var errs []error
	if len(timeouts) > 0 {
		errs = append(errs, fmt.Errorf("%w: pending work timed out at %d steps of the clock advance, most recently: %s",
			ErrUnknown, len(timeouts), timeouts[len(timeouts)-1]))
	}
	if err := ctx.Err(); err != nil {
		errs = append(errs, fmt.Errorf("%w: interrupted while advancing the clock: %w", ErrUnknown, err))
	}
	if unreachable := s.unreachable(); len(unreachable) > 0 {
		err := fmt.Errorf("%w: %s %w", ErrUnknown, strings.Join(unreachable, ", "), ErrRegionUnreachable)
		for _, rc := range s.regions {
			if errors.Is(rc.err, ErrUnknown) { // the Region's nodes are running, so the cause is not obvious
				err = fmt.Errorf("%w (%s)", err, strings.TrimPrefix(rc.err.Error(), ErrUnknown.Error()+": "))
			}
		}
		if len(errs) == 0 {
			return err
		}
		errs = append(errs, errors.New(err.Error()))
	}
	return errors.Join(errs...)
}
