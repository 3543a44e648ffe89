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

// awaitsRecovery reports whether e is a step of a recovery whose cause in another Region may still arrive.
func (m *Merger) awaitsRecovery(e *item) bool {
	// A peer responds to the recovering Region only after it has seen the new life.
	yetToRespond := func(peer string) bool {
		if !m.continuesLife(peer, m.knownLife(e.Region, peer)) {
			return false
		}
		return m.knownLife(peer, e.Region) < m.knownLife(e.Region, e.Region)
	}

	switch peer := e.payload.Region; e.payload.Type {
	case logevent.PeerSeen:
		return m.continuesLife(peer, e.payload.Life) && m.knownLife(peer, peer) < e.payload.Life
	case logevent.PeerHeard:
		return !e.payload.Lost && yetToRespond(peer)
	}

	// The log does not say which peer returned a key record, but some peer must have received it first.
	msg, ok := e.recoveredRecord()
	return ok && m.streamOf(msg).newestReceived.before(msg.version) && slices.ContainsFunc(m.names, yetToRespond)
}

// namesLifeOf returns the Region whose life e records, if any.
func (e *item) namesLifeOf() (region string, ok bool) {
	if e.payload.Type == logevent.LifeBegun {
		return e.Region, true
	}
	return e.payload.Region, e.payload.Type == logevent.PeerSeen
}

// recoveredRecord returns the key record that e gets back from a peer, if e's Region wrote it and then lost it.
func (e *item) recoveredRecord() (message, bool) {
	record := e.payload.Record
	if record == nil || record.Writer != e.Region || !e.payload.Type.AppliesRemoteRecord() {
		return message{}, false
	}
	return message{e.Region, e.Key, "record", parse(record.Version)}, true
}
