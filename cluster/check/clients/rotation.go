package clients

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file checks when automatic rotations happen. EnableKeyRotation starts a schedule, which lasts until a write
// replaces it. Material IDs are random, so the rotations of all schedules are counted.

// A rotationSchedule is the automatic rotation that one EnableKeyRotation may have started.
type rotationSchedule struct {
	enable *request // nil for the schedule from before the history
	period time.Duration
	// mayLast is from the start of enable until a later write has certainly replaced the schedule.
	mayLast interval
	// certainUntil is the start of the first write that may have replaced it. longest is the period of the schedule
	// that is in force until then. It exceeds period if enable named none, and so may have kept a longer one.
	certainUntil int64
	longest      time.Duration
}

// rotationPeriod returns the period that EnableKeyRotation r gives a key whose rotation is off.
func rotationPeriod(r *request) time.Duration {
	return days(cmp.Or(r.Request.Days, defaultRotationDays))
}

// keeps reports whether write r leaves a schedule with the given period as it is.
func (r *request) keeps(period time.Duration) bool {
	return r.Operation == "EnableKeyRotation" && (r.Request.Days == 0 || rotationPeriod(r) == period)
}

// findRotationSchedules sets f.schedules.
func (f *family) findRotationSchedules() {
	const shortestPeriod = 90 * day
	writes := slices.Concat(f.writes["EnableKeyRotation"], f.writes["DisableKeyRotation"])
	slices.SortStableFunc(writes, byStart)
	if f.mayHaveEarlierSchedule() {
		end := replacedBy(writes, always, shortestPeriod)
		f.schedules = append(f.schedules, rotationSchedule{period: shortestPeriod, mayLast: interval{0, end}})
	}
	resolvedAt := always           // when the earlier writes have all taken effect, or failed to
	var inForce *rotationSchedule  // the schedule that the earlier writes have certainly left
	var longestSoFar time.Duration // the longest period that an earlier write may have left
	for i, r := range writes {
		later := writes[i+1:]
		alone := r.ok() && resolvedAt < r.Start && (len(later) == 0 || later[0].Start > r.End)
		resolvedAt = max(resolvedAt, r.lastEffect())
		if alone && inForce != nil && r.keeps(inForce.period) {
			continue
		}
		inForce = nil
		if r.Operation != "EnableKeyRotation" {
			if alone {
				longestSoFar = 0
			}
			continue
		}
		s := rotationSchedule{enable: r, period: rotationPeriod(r), longest: rotationPeriod(r), certainUntil: always}
		s.mayLast = interval{r.Start, replacedBy(later, r.lastEffect(), s.period)}
		if r.Request.Days == 0 {
			s.longest = max(s.period, longestSoFar)
		}
		longestSoFar = max(longestSoFar, s.period)
		if alone && s.longest == s.period {
			s.certainUntil = never
			if next := slices.IndexFunc(later, func(other *request) bool { return !other.keeps(s.period) }); next >= 0 {
				s.certainUntil = later[next].Start
			}
		}
		if alone && r.Request.Days != 0 {
			inForce = &s
		}
		f.schedules = append(f.schedules, s)
	}
}

// replacedBy returns the end of the first of writes that certainly replaces a schedule which was set by time t.
func replacedBy(writes []*request, t int64, period time.Duration) int64 {
	if t == never {
		return never
	}
	for _, r := range writes {
		if r.ok() && r.Start > t && !r.keeps(period) {
			return r.End
		}
	}
	return never
}

// mayHaveRotated reports whether key f may have completed n rotations by the end of r. Each RotateKeyOnDemand that had
// started by then explains one. The rest must be automatic.
func (a *analysis) mayHaveRotated(f *family, n int, r *request) bool {
	for _, rotation := range f.writes["RotateKeyOnDemand"] {
		if rotation.Start <= r.End {
			n--
		}
	}
	if f.creation == nil { // the key may be older than the history
		mayBeStale := func(m materialRead) bool { return !m.req.strong() }
		if (f.multi && f.start == nil) || slices.ContainsFunc(f.materials, mayBeStale) {
			return true // a replica or a stale read can show any number of materials from before the history
		}
	}
	if f.mayHaveEarlierSchedule() {
		n -= 2 // when the history begins, one rotation may be in progress, and another one due
	}
	for _, s := range f.schedules {
		if n <= 0 {
			break
		}
		if s.mayLast.start <= r.End {
			n -= int(a.mostElapsed(interval{s.mayLast.start, min(s.mayLast.end, r.End)}) / s.period)
		}
	}
	return n <= 0
}

// explainNextRotation returns the end of a message about a rotation that r shows too early, and the
// EnableKeyRotation whose schedule was in force. It returns "" and nil if there was none.
func (a *analysis) explainNextRotation(f *family, r *request) (string, *request) {
	for _, s := range slices.Backward(f.schedules) {
		if s.enable == nil || !s.mayLast.overlaps(r.interval()) {
			continue
		}
		periods := a.mostElapsed(interval{s.enable.Start, r.End})/s.period + 1
		due, clock := a.showDeadline(&deadline{countsFrom: s.enable, after: periods * s.period}, r)
		return fmt.Sprintf(": the next automatic rotation was due %s, but %s showed it %s", due, r.Operation, clock),
			s.enable
	}
	return "", nil
}

// checkRotatesInTime checks that no material stays current after the clock was advanced by a whole rotation period.
func (a *analysis) checkRotatesInTime(f *family, materials []*lifetime, checker string) {
	if f.mayHaveEarlierSchedule() || len(a.clocks) == 0 {
		return
	}
	for _, l := range materials {
		read := l.lastIn[""] // the last response of the primary that shows it
		if read == nil {
			continue
		}
		for _, s := range f.schedules {
			if s.certainUntil <= l.first.End || s.enable.End >= read.Start {
				continue
			}
			from := s.enable
			if l.first.End > from.End {
				from = l.first
			}
			due := a.newDeadline(s.enable, from, s.period, 0)
			if !due.isOverdue(min(read.Start, s.certainUntil)) || a.mayPostponeRotation(f, due, read) {
				continue
			}
			date, clock := a.showDeadline(due, read)
			const late = "key %s was not rotated in time: a rotation was due at the latest %s, " +
				"but %s showed the old material %s"
			a.report(checker, fmt.Sprintf(late, f.id, date, read.Operation, clock), l.first, s.enable, read)
		}
	}
}

// mayPostponeRotation reports whether the automatic rotation that is due need not have ended before read. Only an
// enabled key is rotated, and the rotation takes time under a lag profile, or if the key has replicas.
func (a *analysis) mayPostponeRotation(f *family, due *deadline, read *request) bool {
	advance := intervalOf(*due.advance)
	if read.End >= min(f.knownUntil, f.firstHandoff, a.firstLag) || f.mayBeSuspended(read.End) {
		return true
	}
	hasReplicas := f.firstReplica() <= advance.end
	if hasReplicas && f.quietBefore(read.Start) < advance.end {
		return true
	}
	return f.origin().key.mayBe(anyState&^enabled, advance)
}
