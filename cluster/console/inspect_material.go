package console

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/base/logevent"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// trackMaterial maintains the messages that bring replicas their key material. Such a message is pending from the
// moment that a replica is Creating. at is the position of e.
func (x *eventIndex) trackMaterial(e *indexedEvent, data *logevent.Data, at *eventRef) {
	replica := regionKey{e.Region, e.Key}
	switch data.Type {
	case logevent.ReplicaCreated:
		x.stopAwaiting(replica)
		hasSender := e.From != nil && e.From.Seq > 0
		if hasSender && replicatesMaterial(data.Record) {
			x.awaited[replica] = x.sendMaterial(e)
		}
	case logevent.MaterialImported:
		if e.From == nil {
			return
		}
		m := x.awaited[replica]
		if m == nil || m.From != e.From.Region {
			m = x.sendMaterial(e)
		}
		x.stopAwaiting(replica)
		m.State = messageDelivered
		m.Reason = ""
		m.Received = at
		m.carrier = "record " + x.records[replica].version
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

// sendMaterial adds a pending message with key material to the event that caused e.
func (x *eventIndex) sendMaterial(e *indexedEvent) *message {
	from := e.From
	m := x.send(from.Region, e.Region, e.Key, logevent.KeyMaterialMessage, nil)
	if from.Seq == 0 { // the cause is not indexed
		return m
	}
	m.Sent = &eventRef{from.Region, from.Seq, from.I, from.Time}
	for _, sender := range slices.Backward(x.events) {
		if sender.Region == from.Region && sender.Seq == from.Seq && sender.I == from.I {
			sender.Sends = append(sender.Sends, m)
			break
		}
	}
	return m
}
