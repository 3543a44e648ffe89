package recorder

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
)

// This file lets a monitor read the Regions' logs from where the previous gateway's monitor stopped, so that the
// writes between two parts of a recording are marked like any others that bypassed the gateway.

// maxCheckpointRequests limits the request IDs in a checkpoint. An omitted write is at worst marked as unrecorded.
const maxCheckpointRequests = 1024

// loadEarlierParts reads the earlier parts of the recording, on its first call. That can take seconds, so it is part
// of a poll and not of the gateway's start.
func (m *monitor) loadEarlierParts() {
	if len(m.earlier) == 0 || m.inherited != nil {
		return
	}
	checkpoint := recording.Resume(m.earlier, m.rec)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inherited = checkpoint.Logs
	for _, id := range checkpoint.Requests {
		m.unloggedWrites[id] = 0
	}
}

// mustResume reports whether the Region's log has yet to be read since the previous part. m.mu must be held.
func (m *monitor) mustResume(region string) bool { return len(m.earlier) > 0 && !m.resumed[region] }

// resumeCursor returns a cursor at the position that the previous part left in a Region's log, whose last record is
// head. If that is in another log or too far back, it marks a gap instead. m.mu must be held.
func (m *monitor) resumeCursor(region, log string, head uint64) *logCursor {
	from := m.inherited[region]
	oldLog, seq, known := history.ParseSessionToken(from.Token) // an unknown log is read from its start
	cursor := &logCursor{
		log:       log,
		seq:       min(seq, head), // the log may have lost records
		since:     from.Since,
		lastRead:  from.Since,
		inherited: true,
	}
	if (known && oldLog != log) || head-cursor.seq > lookBack {
		m.skipTo(head, region, cursor)
	}
	return cursor
}

// skipTo moves a cursor to head, and marks a gap for the records that it skips.
func (m *monitor) skipTo(head uint64, region string, cursor *logCursor) {
	cursor.seq = max(cursor.seq, head)
	m.rec.AddMark(history.Mark{
		Text:  "writes in " + region + " since the previous part may be missing",
		Kind:  history.KindGap,
		At:    cursor.since,
		Until: m.rec.Now(),
		Place: region,
	})
}

// markResumed notes that a Region's log has been read to its end.
func (m *monitor) markResumed(region string, cursor *logCursor) {
	if !cursor.inherited {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	cursor.inherited = false
	m.resumed[region] = true
	m.rec.AddMark(history.Mark{Text: recording.MarkResumed, At: m.rec.Now(), Place: region})
}

// checkpoint returns where the next part's monitor must continue. Call it after finish.
func (m *monitor) checkpoint() *history.Checkpoint {
	regions := m.current().Layout.Regions
	m.mu.Lock()
	defer m.mu.Unlock()
	logs := map[string]history.LogPosition{}
	for _, r := range regions {
		switch cursor := m.cursors[r.Name]; {
		case m.mustResume(r.Name):
			logs[r.Name] = m.inherited[r.Name]
		case cursor != nil:
			logs[r.Name] = history.LogPosition{Token: fmt.Sprintf("%s.%d", cursor.log, cursor.seq), Since: cursor.since}
		default:
			logs[r.Name] = history.LogPosition{Since: m.resetAt}
		}
	}

	// No log ever shows a rejected write, so the oldest IDs matter least.
	newestFirst := func(a, b string) int {
		return cmp.Or(cmp.Compare(m.unloggedWrites[b], m.unloggedWrites[a]), cmp.Compare(a, b))
	}
	requests := slices.SortedFunc(maps.Keys(m.unloggedWrites), newestFirst)
	return &history.Checkpoint{Logs: logs, Requests: requests[:min(len(requests), maxCheckpointRequests)]}
}

// markedUntil returns the time up to which the writes that bypassed the gateway are marked. Like finish, it takes
// the unread records to have no such writes unless the recording has had some.
func (m *monitor) markedUntil() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	until := int64(math.MaxInt64)
	if m.bypassed {
		for _, cursor := range m.cursors {
			until = min(until, cursor.since)
		}
	}
	return until
}
