package replication

import (
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// Limits on the history of key changes that is kept to compute simulated replication delays.
const (
	maxTrackedKeys = 1 << 16 // keys
	maxVersions    = 16      // record versions, and statuses, per key
)

// changeTimes remembers when multi-Region keys recently changed, according to the log's timestamps,
// because simulated replication delays run from the time of the change. Followers track the times
// too, so that a new leader sends a delayed message when the old one would have. A change whose
// time is unknown counts as made when it is first looked up, which can only lengthen its delay.
type changeTimes struct {
	mu    sync.Mutex
	known map[keyengine.Ref]*keyHistory
}

// keyHistory holds the times of recent changes to one key's shared record and to the local
// replica's status report.
type keyHistory struct {
	records  []recordChange // oldest first
	statuses []statusChange
	last     int64
}

type recordChange struct {
	version family.Version
	at      int64
}

type statusChange struct {
	inc family.Version
	sv  uint64
	at  int64
}

// note records that key ref reached state l at time at, unless that state is already recorded. If
// the table is full, it evicts keys last changed before since.
func (c *changeTimes) note(ref keyengine.Ref, l *family.MemberState, at, since int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteLocked(ref, l, at, since)
}

func (c *changeTimes) noteLocked(ref keyengine.Ref, l *family.MemberState, at, since int64) *keyHistory {
	if c.known == nil {
		c.known = make(map[keyengine.Ref]*keyHistory)
	}
	f := c.known[ref]
	if f == nil {
		if len(c.known) >= maxTrackedKeys {
			c.evict(since)
		}
		f = new(keyHistory)
		c.known[ref] = f
	}
	if n := len(f.records); n == 0 || f.records[n-1].version != l.Shared.Version {
		f.records = append(f.records[max(0, n-maxVersions+1):n:n], recordChange{l.Shared.Version, at})
		f.last = at
	}
	if n := len(f.statuses); n == 0 || f.statuses[n-1].inc != l.Inc || f.statuses[n-1].sv != l.SV {
		f.statuses = append(f.statuses[max(0, n-maxVersions+1):n:n], statusChange{l.Inc, l.SV, at})
		f.last = at
	}
	return f
}

func (c *changeTimes) evict(since int64) {
	for ref, f := range c.known {
		if f.last < since {
			delete(c.known, ref)
		}
	}
	if len(c.known) >= maxTrackedKeys { // every entry is recent; bound memory at the cost of inexact delays
		clear(c.known)
	}
}

// firstRecordAfter returns the time of the oldest remembered key record newer than version known,
// or 0 if there is none.
func (c *changeTimes) firstRecordAfter(
	ref keyengine.Ref, l *family.MemberState, known family.Version, now int64,
) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.noteLocked(ref, l, now, 0)
	for _, r := range f.records {
		if known.Less(r.version) {
			return r.at
		}
	}
	return 0
}

// recordTime returns the time of the oldest remembered key record whose version is at least
// version, or now if there is none.
func (c *changeTimes) recordTime(ref keyengine.Ref, l *family.MemberState, version family.Version, now int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.noteLocked(ref, l, now, 0)
	for _, r := range f.records {
		if !r.version.Less(version) {
			return r.at
		}
	}
	return now
}

// firstStatusAfter returns the time of the oldest remembered change to the local replica's status
// report that the peer has not acknowledged.
func (c *changeTimes) firstStatusAfter(ref keyengine.Ref, l *family.MemberState, known Confirmed, now int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.noteLocked(ref, l, now, 0)
	for _, s := range f.statuses {
		if s.inc == l.Inc && known.Inc == l.Inc && known.SV < s.sv {
			return s.at
		}
	}
	return f.statuses[len(f.statuses)-1].at // no usable acknowledgment; use the newest status
}

// multiRegion reports whether ref has a multi-Region key ID.
func multiRegion(ref keyengine.Ref) bool { return strings.HasPrefix(ref.KeyID, "mrk-") }
