package console

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// trackMaterial maintains the messages that bring replicas their key material. Such a message is pending from the
// moment that a replica is Creating, or that the primary rotates the key. at is the position of e.
func (ei *eventIndex) trackMaterial(e *indexedEvent, data *logevent.Data, at *eventRef) {
	replica := regionKey{e.Region, e.Key}
	switch data.Type {
	case logevent.ReplicaCreated:
		ei.stopAwaiting(replica)
		hasSender := e.From != nil && e.From.Seq > 0
		if hasSender && replicatesMaterial(data.Record) {
			ei.awaited[replica] = ei.sendMaterial(e.From, replica)
		}
	case logevent.MaterialImported:
		from := e.From
		record := ei.records[replica]
		if from == nil && record.seq == e.Seq { // one commit stored the key record and its material
			from = record.from
		}
		if from == nil {
			ei.stopAwaiting(replica)
			return
		}
		m := ei.awaited[replica]
		if m == nil || m.From != from.Region {
			m = ei.sendMaterial(from, replica)
		}
		ei.stopAwaiting(replica)
		m.State = messageDelivered
		m.Reason = ""
		m.Received = at
		m.carrier = "record " + record.version
	case logevent.ReplicaCompleted, logevent.KeyDeleted, logevent.Orphaned:
		ei.stopAwaiting(replica)
	}
}

// replicatesMaterial reports whether a key has material to send to its replicas. Imported material is never sent.
func replicatesMaterial(r *logevent.Record) bool {
	return len(r.Materials) > 0 && r.Origin != family.OriginExternal
}

// stopAwaiting marks the key material that a replica was waiting for, if any, as superseded.
func (ei *eventIndex) stopAwaiting(replica regionKey) {
	if m := ei.awaited[replica]; m != nil {
		m.State = messageSuperseded
		m.Reason = "the replica no longer waits for it"
		delete(ei.awaited, replica)
	}
}

// sendRotatedMaterial adds a pending message with the new key material of e, unless the replica in Region to is
// still waiting for earlier material. at is the position of e.
func (ei *eventIndex) sendRotatedMaterial(e *indexedEvent, to string, at *eventRef) {
	replica := regionKey{to, e.Key}
	if ei.awaited[replica] != nil {
		return
	}
	m := ei.send(e.Region, to, e.Key, logevent.KeyMaterialMessage, at)
	ei.awaited[replica] = m
	e.Sends = append(e.Sends, m)
}

// sendMaterial adds a pending message with key material for a replica to the event from.
func (ei *eventIndex) sendMaterial(from *timeline.Origin, replica regionKey) *message {
	m := ei.send(from.Region, replica.region, replica.key, logevent.KeyMaterialMessage, ei.refOf(from))
	if m.Sent == nil {
		return m
	}
	for _, sender := range slices.Backward(ei.events) {
		if sender.Region == from.Region && sender.Seq == from.Seq && sender.I == from.I {
			sender.Sends = append(sender.Sends, m)
			break
		}
	}
	return m
}
