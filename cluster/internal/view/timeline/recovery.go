package timeline

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
)

// This file orders events across a recovery. A Region that loses part of its log begins a new life (recovery
// epoch) with LifeBegun. Each peer logs PeerSeen before it applies or responds to a message of that life.

// knownLife returns the life of region according to the merged events of observer.
func (m *Merger) knownLife(observer, region string) uint64 {
	return max(m.queues[observer].lives[region], 1)
}

// continuesLife reports whether region's log may have further events of the given life. If not, the events of
// that life that are still missing were lost, and nothing should wait for them.
func (m *Merger) continuesLife(region string, life uint64) bool {
	q := m.queues[region]
	if q == nil || m.knownLife(region, region) > life {
		return false
	}
	if len(q.events) == 0 {
		return !q.closed
	}
	next := &q.events[0]
	return next.payload.Type != logevent.LifeBegun || next.payload.Life <= life
}

// haltsNext reports whether the next event of region halts key. A halted key sends nothing, so the messages that
// are still missing were lost with a part of the log, and precede the alarm.
func (m *Merger) haltsNext(region, key string) bool {
	events := m.queues[region].events
	return len(events) > 0 && events[0].payload.Type == logevent.AlarmRaised && events[0].Key == key
}

// awaitsRecovery reports whether other is a step of a recovery whose cause in another Region may still arrive.
func (m *Merger) awaitsRecovery(it *item) bool {
	// A peer responds to the recovering Region only after it has seen the new life.
	yetToRespond := func(peer string) bool {
		if !m.continuesLife(peer, m.knownLife(it.Region, peer)) {
			return false
		}
		return m.knownLife(peer, it.Region) < m.knownLife(it.Region, it.Region)
	}

	switch peer := it.payload.Region; it.payload.Type {
	case logevent.PeerSeen:
		return m.continuesLife(peer, it.payload.Life) && m.knownLife(peer, peer) < it.payload.Life
	case logevent.PeerHeard:
		return !it.payload.Lost && yetToRespond(peer)
	}

	// The log does not say which peer returned a key record, but some peer must have received it first.
	msg, ok := it.recoveredRecord()
	return ok && m.streamOf(msg).newestReceived.before(msg.version) && slices.ContainsFunc(m.names, yetToRespond)
}

// namesLifeOf returns the Region whose life item records, if any.
func (item *item) namesLifeOf() (region string, ok bool) {
	if item.payload.Type == logevent.LifeBegun {
		return item.Region, true
	}
	return item.payload.Region, item.payload.Type == logevent.PeerSeen
}

// recoveredRecord returns the key record that item gets back from a peer, if item's Region wrote it and then lost it.
func (item *item) recoveredRecord() (message, bool) {
	record := item.payload.Record
	if record == nil || record.Writer != item.Region || !item.payload.Type.AppliesRemoteRecord() {
		return message{}, false
	}
	return message{item.Region, item.Key, "record", parse(record.Version)}, true
}
