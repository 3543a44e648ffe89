package keyengine

import (
	"iter"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// MaxClockOffset is how far, in milliseconds, the Region's adjustable clock (Region time) may run
// ahead of the nodes' system clocks. The limit of 100 years keeps all derived dates representable
// as timestamps.
const MaxClockOffset = 100 * 366 * 24 * 60 * 60 * 1000

// AdvanceClock is the command that sets how far, in milliseconds, the Region's adjustable clock
// (Region time) runs ahead of the nodes' system clocks. The offset is absolute, which makes the
// command idempotent. An offset below the current one is ignored, so time never moves backward.
type AdvanceClock struct {
	Offset int64
	Target int64 // see [ClockAdvanced.TargetMillis]
}

// ClockAdvanced records that the Region's adjustable clock (Region time) was moved forward. The log
// record that contains the event is timestamped with the old clock offset, and later records with
// the new one.
type ClockAdvanced struct {
	OffsetMillis int64 `cbor:"1,keyasint"`
	// TargetMillis is the offset at which the whole advance ends. An advance stops at each scheduled action, and
	// its steps share a target. It is 0 if unknown, as when a Region catches up with the others.
	TargetMillis int64 `cbor:"2,keyasint,omitempty"`
}

func (c AdvanceClock) decide(d *draft) (any, error) {
	if c.Offset < 0 || c.Offset > MaxClockOffset {
		return nil, validationError("clock offset %d ms is not between 0 and %d", c.Offset, int64(MaxClockOffset))
	}
	if c.Offset > d.ClockOffset() {
		d.emit(ClockAdvanced{OffsetMillis: c.Offset, TargetMillis: c.Target})
	}
	return nil, nil
}

func (e ClockAdvanced) evolve(s state) { s.raise(rowClock, uint64(e.OffsetMillis)) }

// ClockOffset returns how far, in milliseconds, the Region's adjustable clock (Region time) runs
// ahead of the nodes' system clocks.
func (v *View) ClockOffset() int64 { return int64(v.counter(rowClock)) }

// Work is a scheduled action on a key, such as deletion or automatic rotation.
type Work struct {
	Ref         Ref
	At          int64 // Region time, in Unix milliseconds
	Description string
}

// ScheduledWork yields the actions due at or after from, earliest first. Unlike [View.Due], it includes those of
// halted keys, which a recovery or restore would run.
func (v *View) ScheduledWork(from int64) iter.Seq[Work] {
	after := dueRow(from, Ref{})[:len(prefixDue)+8] // sorts before every row with that timestamp
	return func(yield func(Work) bool) {
		for k := range v.rows.Scan([]byte(prefixDue), after) {
			w := Work{Ref: dueRef(k), At: dueTime(k)}
			w.Description = v.describeWork(w)
			if !yield(w) {
				return
			}
		}
	}
}

// describeWork returns a human-readable name for the scheduled action w.
func (v *View) describeWork(w Work) string {
	l, ok := v.Family(w.Ref)
	switch {
	case !ok:
	case l.State == family.PendingDeletion && l.DeletionAt == w.At:
		return "deletion"
	case l.Record.Handoff != nil && l.HandoffAt+minHandoffTimeout == w.At:
		return "end of the hand-off"
	case l.Record.RotateAt == w.At:
		return "end of the on-demand rotation"
	case l.Record.Rotation.NextAt == w.At:
		return "automatic rotation"
	default:
		if at, expires := family.Expiry(l); expires && at == w.At {
			return "expiry of imported key material"
		}
	}
	return "work"
}
