package clients

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// This file bounds Region time, the clock of scheduled work, from the marks of the advances. At most, Region time
// moves with the history's own time and with every advance that may have taken effect. At least, it moves with the
// advances that succeeded: the clock may be fixed, and stand still between them.

// reached returns the earliest time by which d of Region time may have passed since time from. It also
// counts the earlier advances of the clock that failed, because a Region that was down applies one late.
func (c *conditions) reached(from int64, d time.Duration) int64 {
	switch {
	case !c.detailed:
		return always
	case from == never:
		return never
	}
	at := from + int64(d)
	for _, m := range c.clocks {
		if m.At >= at {
			break
		}
		if m.Until >= from || m.Failed {
			d = max(0, d-m.By)
			at = max(m.At, from+int64(d))
		}
	}
	return at
}

// mostElapsed returns how much Region time may have passed during iv. It is the inverse of [conditions.reached].
func (c *conditions) mostElapsed(iv interval) time.Duration {
	const unbounded = time.Duration(math.MaxInt64 / 2)
	if !c.detailed {
		return unbounded
	}
	elapsed := time.Duration(iv.end - iv.start)
	for _, m := range c.clocks {
		if m.At <= iv.end && (m.Until >= iv.start || m.Failed) {
			elapsed = min(elapsed+min(m.By, unbounded), unbounded)
		}
	}
	return elapsed
}

// mayJump reports whether some Region's clock may have been advanced during iv.
func (c *conditions) mayJump(iv interval) bool {
	return !c.detailed || slices.ContainsFunc(c.clocks, func(m history.Mark) bool {
		return m.At <= iv.end && (m.Failed || m.Until >= iv.start)
	})
}

// advancePast returns the first advance of the clock that must have run the work that is due d after time from,
// or nil. An advance waits for that work, unless a fault blocks it. Only an advance that begins after time
// scheduled can know of the work.
func (c *conditions) advancePast(from int64, d time.Duration, scheduled int64) *history.Mark {
	if !c.detailed {
		return nil
	}
	first := countWhile(c.clocks, func(m history.Mark) bool { return m.At <= from })
	for i := first; i < len(c.clocks); i++ {
		m := &c.clocks[i]
		if m.Until >= c.firstSkew {
			break
		}
		// Advances that overlap may start from the same offset, so they do not add up.
		overlapsEarlier := i > 0 && c.clocks[i-1].Until >= m.At
		if m.Failed || m.At <= from || overlapsEarlier {
			continue
		}
		from = m.Until
		d -= m.By
		if d <= 0 && m.At > scheduled && !anyOverlaps(c.disruptions, intervalOf(*m)) {
			return m
		}
	}
	return nil
}

// A deadline is the date of scheduled work, such as the deletion of a key.
type deadline struct {
	cause      *request      // the write that set it; nil if the history lacks that
	countsFrom *request      // the request from whose Region time it counts
	after      time.Duration // of Region time

	earliest int64         // from when the work may have been done
	advance  *history.Mark // after which it must have been done, or nil
}

// newDeadline returns the date that write cause sets: d of Region time after request from, give or take slack.
func (c *conditions) newDeadline(cause, from *request, d, slack time.Duration) *deadline {
	due := &deadline{cause: cause, countsFrom: from, after: d}
	due.earliest = max(cause.Start, c.reached(from.Start, max(0, d-slack)))
	if cause.ok() {
		due.advance = c.advancePast(from.End, d+slack, cause.End)
	}
	return due
}

// mayBeDue reports whether the work may have been done by time t. A nil deadline has no work.
func (d *deadline) mayBeDue(t int64) bool { return d != nil && d.earliest <= t }

// isOverdue reports whether the work must have been done before time t.
func (d *deadline) isOverdue(t int64) bool {
	return d != nil && d.advance != nil && d.advance.Until < t
}

// A setting is a write to a register of deadlines.
type setting struct {
	step
	value *deadline
}

// newDeadlines returns the timeline of a register that holds a deadline, or nil for none. After a gap, it holds
// unknown. No response shows such a register. Its values decide how the key state can change without a request.
func newDeadlines(initial, unknown *deadline, gaps []interval, settings []setting) *timeline[*deadline] {
	var anchors, writes []change[*deadline]
	for _, gap := range gaps {
		c := change[*deadline]{interval: gap, value: unknown, step: &step{interval: gap, gap: true}}
		writes = append(writes, c)
		anchors = append(anchors, c)
	}
	for _, s := range settings {
		c := change[*deadline]{interval: s.interval, value: s.value, step: &s.step}
		if s.optional || anyOverlaps(gaps, s.interval) {
			c.end = s.lastEffect()
		} else {
			anchors = append(anchors, c)
		}
		writes = append(writes, c)
	}
	return newTimeline(initial, anchors, writes)
}

// dateAt estimates Region time at time t, from the last response with a date or else from the header. It returns
// false if the history has no date.
func (a *analysis) dateAt(t int64) (time.Time, bool) {
	date, at := a.began, int64(0)
	for _, r := range a.requests {
		if shown := dateOf(r); r.End <= t && !shown.IsZero() {
			date, at = shown, r.End
		}
	}
	return date.Add(a.mostElapsed(interval{at, t})), a.detailed && !date.IsZero()
}

// dateOf returns the Region time that the response of r implies, or zero.
func dateOf(r *request) time.Time {
	switch {
	case r.Response.Created != 0:
		return time.Unix(r.Response.Created, 0)
	case r.Response.Deletion != 0:
		return time.Unix(r.Response.Deletion, 0).Add(-waitingPeriod(r))
	}
	return time.Time{}
}

// checkDeletionDates checks that each deletion date is one waiting period after its request. It compares the Region
// time that the date implies with that of the previous response with a date.
func (a *analysis) checkDeletionDates() {
	dated := slices.DeleteFunc(slices.Clone(a.requests), func(r *request) bool { return dateOf(r).IsZero() })
	for i := 1; i < len(dated); i++ {
		if last, r := dated[i-1], dated[i]; r.Response.Deletion != 0 && !a.datesAgree(last, r) {
			const text = "ScheduleKeyDeletion for %s returned the date %s, although the clock showed %s during %s"
			date, clock := showDate(time.Unix(r.Response.Deletion, 0)), showDate(dateOf(last))
			a.report(responses, fmt.Sprintf(text, showPeriod(waitingPeriod(r)), date, clock, last.Operation), last, r)
		}
	}
}

// datesAgree reports whether Region time can have moved from the date of one response to that of a later one.
func (c *conditions) datesAgree(first, second *request) bool {
	const slack = retryWindow // a retry gets the date of its first attempt
	// An advance reaches the Regions at different times, and a restore or a wrong clock can move time backwards.
	mayDiffer := c.mayJump(first.interval()) || c.mayJump(second.interval())
	if mayDiffer || len(c.restores) > 0 || second.End >= c.firstSkew {
		return true
	}
	elapsed := dateOf(second).Sub(dateOf(first))
	most := c.mostElapsed(interval{min(first.Start, second.Start), second.End})
	if elapsed < -slack || elapsed > most+slack {
		return false
	}
	advance := c.advancePast(first.End, elapsed+slack, first.End)
	return advance == nil || advance.Until >= second.Start
}

// showDeadline describes a deadline, and the clock when request r had its response.
func (a *analysis) showDeadline(d *deadline, r *request) (due, clock string) {
	elapsed := a.mostElapsed(interval{d.countsFrom.End, r.End})
	due = fmt.Sprintf("%s after %s", showPeriod(d.after), d.countsFrom.Operation)
	clock = fmt.Sprintf("%s after %s", showPeriod(elapsed), d.countsFrom.Operation)
	if start, ok := a.dateAt(d.countsFrom.End); ok {
		due = fmt.Sprintf("on %s (%s)", showDate(start.Add(d.after)), due)
		clock = fmt.Sprintf("when the clock showed %s (%s)", showDate(start.Add(elapsed)), clock)
	}
	return due, clock
}

func showDate(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

func showPeriod(d time.Duration) string {
	if d < 2*day {
		return d.Round(time.Second).String()
	}
	return showDays(int(d / day))
}

// waitingPeriod returns the waiting period that a ScheduleKeyDeletion asks for.
func waitingPeriod(r *request) time.Duration {
	const defaultDays = 30
	return days(cmp.Or(r.Request.Days, defaultDays))
}

// days returns n days. It limits n, which a request without a response may have made up.
func days(n int) time.Duration {
	const longest = 10_000
	return time.Duration(min(max(n, 1), longest)) * day
}
