package timeline

import "github.com/meridian-kms/meridian/cluster/internal/view/logevent"

// Overruled finds the key record changes that a forced promotion discarded: those that the old
// primary wrote, but the new primary never received.
type Overruled struct {
	last    map[member]version     // latest key record version per Region and key
	base    map[generation]version // the record version that each forced promotion was based on
	written map[member][]Entry     // events in which each Region wrote the key record
}

type member struct{ region, key string }

// generation identifies the period between two forced promotions of one key.
type generation struct {
	key string
	gen uint64
	by  string
}

// NewOverruled returns an empty Overruled.
func NewOverruled() *Overruled {
	return &Overruled{last: map[member]version{}, base: map[generation]version{}, written: map[member][]Entry{}}
}

// Add processes the next entry in [Merger] order. If the entry is a former primary rejoining as a
// replica (a Returned event), Add returns that Region's discarded changes.
func (o *Overruled) Add(e *Entry) (overruled []Entry) {
	f := logevent.Decode(&e.Event)
	if f.Record == nil {
		return nil
	}
	at, now := member{e.Region, e.Key}, parse(f.Record.Version)
	if f.Type == logevent.Returned {
		until, fork := parse(f.Overruled), o.forkPoint(e.Key, now, parse(f.Overruled))
		for _, w := range o.written[at] {
			if v := parse(logevent.Decode(&w.Event).Record.Version); fork.before(v) && !until.before(v) {
				overruled = append(overruled, w)
			}
		}
	}
	if before, ok := o.last[at]; ok && now.by == e.Region && (before.gen != now.gen || before.by != now.by) {
		o.base[generation{e.Key, now.gen, now.by}] = before
	}
	o.last[at] = now
	if f.Type.AppliesRemoteRecord() {
		delete(o.written, at) // accepting another Region's record supersedes this Region's own writes
	} else {
		o.written[at] = append(o.written[at], *e)
	}
	return overruled
}

// forkPoint returns the last version that the surviving Regions had received before a forced
// promotion superseded version old. It follows the chain of forced promotions back from version now
// to the generation of old.
func (o *Overruled) forkPoint(key string, now, old version) version {
	for now.gen != old.gen || now.by != old.by {
		before, ok := o.base[generation{key, now.gen, now.by}]
		if !ok || !before.before(now) {
			return old // the logs do not show the fork point
		}
		now = before
	}
	return now
}
