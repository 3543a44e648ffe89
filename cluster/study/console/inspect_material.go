package console

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// trackMaterial maintains the messages that bring replicas their key material. Such a message is pending from the
// moment that a replica is Creating, or that the primary rotates the key. at is the position of e.
func (x *eventIndex) trackMaterial(e *indexedEvent, data *logevent.Data, at *eventRef) {
	replica := regionKey{e.Region, e.Key}
	switch data.Type {
	case logevent.ReplicaCreated:
		x.stopAwaiting(replica)
		hasSender := e.From != nil && e.From.Seq > 0
		if hasSender && replicatesMaterial(data.Record) {
			x.awaited[replica] = x.sendMaterial(e.From, replica)
		}
	case logevent.MaterialImported:
		from := e.From
		record := x.records[replica]
		if from == nil && record.seq == e.Seq { // one commit stored the key record and its material
			from = record.from
		}
		if from == nil {
			x.stopAwaiting(replica)
			return
		}
		m := x.awaited[replica]
		if m == nil || m.From != from.Region {
			m = x.sendMaterial(from, replica)
		}
		x.stopAwaiting(replica)
		m.State = messageDelivered
		m.Reason = ""
		m.Received = at
		m.carrier = "record " + record.version
	case logevent.ReplicaCompleted, logevent.KeyDeleted, logevent.Orphaned:
		x.stopAwaiting(replica)
	}
}

// replicatesMaterial reports whether a key has material to send to its replicas. Imported material is never sent.
func replicatesMaterial(r *logevent.Record) bool {
	return len(r.Materials) > 0 && r.Origin != family.OriginExternal
}

// stopAwaiting marks the key material that a replica was waiting for, if any, as superseded.
func (x *eventIndex) stopAwaiting(replica regionKey) {
	if m := x.awaited[replica]; m != nil {
		m.State = messageSuperseded
		m.Reason = "the replica no longer waits for it"
		delete(x.awaited, replica)
	}
}

// sendRotatedMaterial adds a pending message with the new key material of e, unless the replica in Region to is
// still waiting for earlier material. at is the position of e.
func (x *eventIndex) sendRotatedMaterial(e *indexedEvent, to string, at *eventRef) {
	replica := regionKey{to, e.Key}
	if x.awaited[replica] != nil {
		return
	}
	m := x.send(e.Region, to, e.Key, logevent.KeyMaterialMessage, at)
	x.awaited[replica] = m
	e.Sends = append(e.Sends, m)
}

// sendMaterial adds a pending message with key material for a replica to the event from.
func (x *eventIndex) sendMaterial(from *timeline.Origin, replica regionKey) *message {
	m := x.send(from.Region, replica.region, replica.key, logevent.KeyMaterialMessage, x.refOf(from))
	if m.Sent == nil {
		return m
	}
	for _, sender := range slices.Backward(x.events) {
		if sender.Region == from.Region && sender.Seq == from.Seq && sender.I == from.I {
			sender.Sends = append(sender.Sends, m)
			break
		}
	}
	return m
}
