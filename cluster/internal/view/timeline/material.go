package timeline

import "github.com/meridian-kms/meridian/cluster/internal/view/logevent"

// materialSources finds the sender of key material that a replica commits after the key record that lists it.
//
// No event sends key material, and MaterialImported does not name a sender. But material always travels with the
// key record that the replica has when it commits the material, so it comes from where that record came from.
type materialSources map[member]materialSource

type materialSource struct {
	origin   Origin // the event that made the primary send the material
	seq      uint64 // the replica's latest log record that stored a key record
	creating bool   // the replica still lacks the material that origin announced
}

// link takes each Region's events in log order, and sets e.From if e commits key material by itself.
func (sources materialSources) link(e *Entry, data *logevent.Data) {
	at := member{e.Region, e.Key}
	source, known := sources[at]
	switch {
	case data.Record != nil && e.From == nil: // the Region's own record
		delete(sources, at)
	case data.Record != nil && data.Type == logevent.ReplicaCreated:
		sources[at] = materialSource{origin: *e.From, seq: e.Seq, creating: true}
	case data.Record != nil:
		if !source.creating || source.origin.Region != e.From.Region {
			source.origin = *e.From
		}
		source.seq = e.Seq
		sources[at] = source
	case !known:
	case data.Type == logevent.ReplicaCompleted:
		source.creating = false
		sources[at] = source
	case data.Type == logevent.MaterialImported && e.Seq != source.seq:
		from := source.origin
		from.Message = logevent.KeyMaterialMessage
		e.From = &from
	}
}
