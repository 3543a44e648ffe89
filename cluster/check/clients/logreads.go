package clients

import (
	"cmp"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/internal/writelog"
)

// This file decides which read of an event log judges a write, and what the write's absence from it proves. A
// Region's log is read before each reset, and when a recording is stopped.

// A logRead is one read of a Region's log.
type logRead struct {
	writelog.Read
	conditions *conditions
	region     string
	since, at  int64 // it was searched for the writes that ended between these times

	commands   map[string][]*writelog.Command // by request ID, and by idempotency key
	attempts   []*history.Entry               // those that it judges
	completeAt int64                          // if From is set, it has every write that began after this time
	survivors  map[int64]int64                // caches lastSurvivor
}

// logReads holds the reads of each Region's log, by time.
type logReads map[string][]*logRead

func newLogReads(h *history.History, c *conditions) logReads {
	type readID struct {
		region string
		at     int64
	}
	commands := map[readID][]writelog.Command{}
	reads := logReads{}
	for _, m := range h.Marks {
		if m.Log == nil {
			continue
		}
		id := readID{m.Place, m.At}
		commands[id] = append(commands[id], m.Log.Commands...)
		if m.Log.Through == "" && m.Log.Error == "" { // more marks follow, unless the gateway was killed
			continue
		}
		read := &logRead{Read: *m.Log, conditions: c, region: m.Place, since: m.Since, at: m.At}
		read.Commands = commands[id]
		read.index(h)
		reads[m.Place] = append(reads[m.Place], read)
	}
	for _, list := range reads {
		slices.SortStableFunc(list, func(a, b *logRead) int { return cmp.Compare(a.at, b.at) })
	}
	return reads
}

func (l *logRead) index(h *history.History) {
	l.commands = make(map[string][]*writelog.Command, 2*len(l.Commands))
	l.survivors = map[int64]int64{}
	for i := range l.Commands {
		c := &l.Commands[i]
		l.commands[c.RequestID] = append(l.commands[c.RequestID], c)
		l.commands[c.Idempotency] = append(l.commands[c.Idempotency], c)
	}
	delete(l.commands, "")
	if l.From == 0 {
		return
	}

	// A write that begins after a response has a later position than that response.
	l.completeAt = never
	logID, _, _ := history.ParseSessionToken(l.Through)
	for _, entries := range [][]history.Entry{h.Stored, h.Entries} {
		for i := range entries {
			e := &entries[i]
			id, seq, _ := history.ParseSessionToken(e.Session)
			if id == logID && seq+1 >= l.From && !l.followsReset(e) {
				l.completeAt = min(l.completeAt, e.End)
			}
		}
	}
}

// of returns the last read that searched for attempt e before a reset replaced the log, or nil.
func (reads logReads) of(e *history.Entry) *logRead {
	list := reads[e.Region]
	if len(list) == 0 {
		return nil
	}
	resets := list[0].conditions.resets
	next := countWhile(resets, func(reset interval) bool { return reset.start <= e.End })
	if next < len(resets) {
		list = list[:countWhile(list, func(l *logRead) bool { return l.at <= resets[next].end })]
	}
	for _, l := range slices.Backward(list) {
		if l.at < e.End {
			break
		}
		if l.since <= e.End {
			return l
		}
	}
	return nil
}

// executionsOf returns the commands that execute w, in the order of the log.
func (l *logRead) executionsOf(w *write) []*writelog.Command {
	var ids []string
	for _, e := range w.attempts {
		ids = append(ids, e.RequestIDs()...)
	}
	for _, c := range l.commands[w.attempts[0].Idempotency] { // the recording may lack the attempt that was executed
		ids = append(ids, c.RequestID)
	}
	slices.Sort(ids)

	var executions []*writelog.Command
	for _, id := range slices.Compact(ids) {
		executions = append(executions, l.commands[id]...)
	}
	slices.SortStableFunc(executions, func(a, b *writelog.Command) int { return cmp.Compare(a.Seq, b.Seq) })
	return executions
}

// covers reports whether every record in which w can be was read.
func (l *logRead) covers(w *write) bool {
	first := w.attempts[0]
	mayRetryUnrecorded := first.Retry && first.Idempotency != ""
	return l.From == 0 || (w.interval().start > l.completeAt && !mayRetryUnrecorded)
}

// followsReset reports whether a reset may have replaced the log between the start of e and the read.
func (l *logRead) followsReset(e *history.Entry) bool {
	resets := l.conditions.resets
	next := countWhile(resets, func(reset interval) bool { return reset.end < e.Start })
	if next == len(resets) {
		return false
	}
	// A read during a reset's mark precedes the reset only if it is that reset's own. An attempt that ends during
	// the mark can miss that read, and get the next one, such as that of an overlapping reset.
	return resets[next].start <= e.End || resets[next].end < l.at
}

// mayHaveDiscarded reports whether a restore or recovery may have removed acknowledged attempt e from the log. It
// keeps a prefix of the log, so it cannot have removed e if it kept a later write.
func (l *logRead) mayHaveDiscarded(e *history.Entry) bool {
	mayDiscard := func(m history.Mark) bool {
		isHere := cmp.Or(m.Place, l.region) == l.region
		return isHere && m.Until >= e.Start && l.lastSurvivor(m.At) <= e.End
	}
	return slices.ContainsFunc(l.conditions.restores, mayDiscard)
}

// lastSurvivor returns the start of the last attempt that was acknowledged before time t, and is in the log.
func (l *logRead) lastSurvivor(t int64) int64 {
	if start, known := l.survivors[t]; known {
		return start
	}
	start := always
	for _, e := range l.attempts {
		if e.Outcome == history.OK && e.End < t && len(l.commands[e.RequestID]) > 0 {
			start = max(start, e.Start)
		}
	}
	l.survivors[t] = start
	return start
}
