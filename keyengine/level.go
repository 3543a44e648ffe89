package keyengine

import "github.com/meridian-kms/meridian/keyengine/kmsapi"

// The feature levels that released programs have. A Region begins at the first.
const (
	// Level2 is the feature level from which on a family's record says who asked for a replica or for a hand-off, so that the
	// other Region decides about the same caller also when the record is all that it hears.
	Level2 = 2
	// Level12 is the feature level from which on there are the events that codec lists for it, and:
	//   - nodes answer reads by leases: each must know that a leader waits for those that an earlier one has given;
	//   - the key of a single leaf can be destroyed: an older node could not open what is wrapped from then on;
	//   - records may leave the event log, and nodes do not write their own snapshots out;
	//   - Regions tell each other where their histories end, and put several messages into one envelope.
	Level12 = 12
	// Level13 is the feature level from which on key policies and grants remember the unique ids of the users and roles that
	// they name, and an alias the key that it was pointed at before.
	Level13 = 13
	// Level14 is the feature level from which on a Region begins TLS without waiting for the first word of another one's port.
	Level14 = 14
	// Level15 is the feature level from which on long records are compressed in Raft's log.
	Level15 = 15
)

// FeatureLevel is the newest feature level that this program knows.
const FeatureLevel = Level15 + testLevels

// RaiseLevel lets the log of this Region hold the events of a feature level, for ever: all members of its log must know
// them. A level that the Region has is no error.
type RaiseLevel struct{ Level uint32 }

// LevelRaised is a greater feature level. From the next event on, what the level brings may be in the log: a program
// that does not know the level stops at this event.
type LevelRaised struct {
	Level uint32 `cbor:"1,keyasint"`
}

// PeerLevelSeen is the feature level that another Region announced last. It came with Level2.
type PeerLevelSeen struct {
	Region string `cbor:"1,keyasint"`
	Level  uint32 `cbor:"2,keyasint"`
}

func (c RaiseLevel) decide(d *draft) (any, error) {
	if c.Level > FeatureLevel {
		return nil, fault(kmsapi.ValidationException, "feature level %d: this program knows %d", c.Level, FeatureLevel)
	}
	if c.Level > d.Level() {
		d.emit(LevelRaised(c))
	}
	return nil, nil
}

func (e LevelRaised) evolve(s state) { s.raise(RowLevel, uint64(e.Level)) }

// Level returns the feature level of this Region, from 1: the greatest whose events its log may hold.
func (v *View) Level() uint32 { return uint32(max(v.counter(RowLevel), 1)) }

// An announcement is what a Region says of itself now; a Region in a new life may be at a lower level than before.
func (e PeerLevelSeen) evolve(s state) { s.set(prefixPeerLevel+e.Region, uint64(e.Level)) }

// PeerLevel returns the feature level that another Region announced last, from 1. One that was never heard may be at the
// first.
func (v *View) PeerLevel(region string) uint32 {
	return uint32(max(v.counter(prefixPeerLevel+region), 1))
}

// SharedLevel returns the greatest feature level that this Region and all of regions are known to be at: what a
// family's record may use, for any of them may come to hold it. Without regions, any Region may hold the record, so the
// level is 1.
func (v *View) SharedLevel(regions []string) uint32 {
	if len(regions) == 0 {
		return 1
	}
	least := v.Level()
	for _, region := range regions {
		if region != v.place.Region {
			least = min(least, v.PeerLevel(region))
		}
	}
	return least
}

// recordable returns caller, or nil while a Region may be unable to read a record that names its caller.
func (d *draft) recordable(caller []byte) []byte {
	if d.SharedLevel(d.facts.Regions) < Level2 {
		return nil
	}
	return caller
}
