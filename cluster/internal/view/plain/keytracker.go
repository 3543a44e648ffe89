package plain

import (
	"maps"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/keystate"
)

// deleted is the state of a key that DescribeKey no longer finds.
const deleted = "deleted"

// resource identifies a key or a custom key store.
type resource struct{ region, account, id string }

// description is what DescribeKey reports of a key. Its fields are empty until an event reveals them, because the
// console reads only the end of a long log.
type description struct {
	state string
	role  string // PRIMARY or REPLICA; empty for a single-Region key
	early bool   // role is reported, but takes effect only if a handoff completes
}

// change is the effect of one command on one key.
type change struct {
	before, after description
	ofStore       bool // the command changed the key's custom key store
}

// keyTracker derives from the events what DescribeKey reports of each key. It follows family.Evolve, which it cannot
// call because it has only the events' JSON. TestHeadingsMatchDescribeKey in package operate compares the two.
type keyTracker struct {
	keys         map[resource]trackedKey
	disconnected map[resource]bool // by custom key store
}

type trackedKey struct {
	state    string // the stored state, which is never Updating or Unavailable
	updating bool
	record   logevent.Record
	store    resource // zero unless the key is in a custom key store
	seq      uint64   // the log record of the key's latest event
}

func newKeyTracker() keyTracker {
	return keyTracker{keys: map[resource]trackedKey{}, disconnected: map[resource]bool{}}
}

// apply takes the events of one command, and returns a change for each key that they concern.
func (t keyTracker) apply(events []timeline.Entry) map[resource]change {
	changes := map[resource]change{}
	for i := range events {
		e := &events[i]
		data := logevent.Decode(&e.Event)
		if data.Type == logevent.LifeBegun {
			t.forgetLost(e.Region, e.Seq)
		}
		if data.Type == logevent.StoreConnectionChanged {
			store := resource{e.Region, data.Ref.Account, data.Ref.ID}
			maps.Copy(changes, t.keysInStore(store))
			t.disconnected[store] = data.Connection.State != "CONNECTED"
		}
		if e.Key == "" {
			continue
		}

		id := resource{e.Region, e.Account, e.Key}
		if _, seen := changes[id]; !seen {
			changes[id] = change{before: t.describe(id)}
		}
		t.keys[id] = t.keys[id].evolve(e, &data)
	}

	for id, c := range changes {
		c.after = t.describe(id)
		changes[id] = c
	}
	return changes
}

// forgetLost forgets what it knows of the keys that region changed in log record seq or later. Only a followed log
// has such records: it delivered them before the recovery that lost them.
func (t keyTracker) forgetLost(region string, seq uint64) {
	maps.DeleteFunc(t.keys, func(id resource, key trackedKey) bool { return id.region == region && key.seq >= seq })
}

// keysInStore starts a change for each key in a custom key store.
func (t keyTracker) keysInStore(store resource) map[resource]change {
	changes := map[resource]change{}
	for id, key := range t.keys {
		if key.store == store {
			changes[id] = change{before: t.describe(id), ofStore: true}
		}
	}
	return changes
}

func (k trackedKey) evolve(e *timeline.Entry, data *logevent.Data) trackedKey {
	k.seq = e.Seq
	if data.Record != nil {
		k.record = *data.Record
	}
	switch data.Type {
	case logevent.KeyCreated:
		if data.Key.StoreID != "" {
			k.store = resource{e.Region, e.Account, data.Key.StoreID}
		}
	case logevent.FamilyCreated, logevent.ReplicaCompleted:
		k.state = data.State
	case logevent.ReplicaCreated:
		k.state, k.updating = keystate.Creating, false
	case logevent.KeyEnabled:
		k.state = keystate.Enabled
	case logevent.KeyDisabled, logevent.DeletionCancelled:
		k.state = keystate.Disabled
	case logevent.ImportAwaited:
		k.state = keystate.PendingImport
	case logevent.DeletionScheduled:
		k.state = keystate.PendingDeletion
	case logevent.ReplicaDeletionAwaited:
		k.state = keystate.PendingReplicaDeletion
	case logevent.KeyDeleted, logevent.Orphaned, logevent.ReplicaRefused:
		k.state = deleted
	case logevent.HandoffBegun, logevent.Frozen: // only an enabled key enters a handoff
		k.state, k.updating = keystate.Enabled, true
	case logevent.HandoffAborted, logevent.Thawed, logevent.PrimaryTaken, logevent.PrimaryForced,
		logevent.PrimaryResumed, logevent.Returned:
		k.updating = false
	}
	return k
}

func (t keyTracker) describe(id resource) description {
	k := t.keys[id]
	d := description{state: k.state}
	switch {
	case k.updating && k.state == keystate.Enabled:
		d.state = keystate.Updating
	case t.disconnected[k.store] && (k.state == keystate.Enabled || k.state == keystate.Disabled):
		d.state = keystate.Unavailable
	}
	if !k.record.Multi || k.state == deleted {
		return d
	}

	primary := k.record.Primary
	if k.updating && k.record.Handoff.Announced {
		primary = k.record.Handoff.To
	}
	d.role = "REPLICA"
	if primary == id.region {
		d.role = "PRIMARY"
	}
	d.early = (primary == id.region) != (k.record.Primary == id.region)
	return d
}
