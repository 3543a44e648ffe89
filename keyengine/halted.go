package keyengine

import (
	"bytes"
	"iter"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// An alarm halts a key when its Region turns out to have lost log records without starting a new life (rule R14
// in package family). Recovery repairs exactly that (rule R13), so a new life ends the alarm.
//
// The invariant is that, from levelAlarmsEnd on, a halted key's alarm is from the current life, and the key has a
// row under prefixHalted. Below that level neither holds, so that old logs replay to the same rows.
const levelAlarmsEnd = Level18

// HaltedKey is a key that an alarm has halted in one Region.
type HaltedKey struct {
	Account string `json:"account"`
	KeyID   string `json:"keyId"`
	Reason  string `json:"reason"`
	// Recovered means that the Region has been recovered since the alarm, which ends as soon as the new life has
	// started and the feature level allows it.
	Recovered bool `json:"recovered,omitempty"`
}

// Ref returns the key's account and ID.
func (k HaltedKey) Ref() Ref { return Ref{Account: k.Account, KeyID: k.KeyID} }

// HaltedKeys returns the keys that an alarm has halted, sorted by Ref.
func (v *View) HaltedKeys() (keys []HaltedKey) {
	refs := v.indexedHalted()
	if v.Level() < levelAlarmsEnd {
		refs = v.scanHalted()
	}

	for ref := range refs {
		key := localOrNew(v.rows, ref)
		// A new life suspends every key that has a key record, and a suspended key raises no alarm. A key without a
		// record raises one only in the first life.
		forgotten := key.Record.Version.IsZero()
		recovered := key.Suspended || (forgotten && v.Life() > 1)
		keys = append(keys, HaltedKey{Account: ref.Account, KeyID: ref.KeyID, Reason: key.Halted, Recovered: recovered})
	}
	return keys
}

func (v *View) indexedHalted() iter.Seq[Ref] {
	return func(yield func(Ref) bool) {
		for k := range v.rows.Scan([]byte(prefixHalted), nil) {
			if !yield(parseRef(k[len(prefixHalted):])) {
				return
			}
		}
	}
}

// scanHalted finds the halted keys without the index.
func (v *View) scanHalted() iter.Seq[Ref] {
	return func(yield func(Ref) bool) {
		for ref, key := range v.families([]byte(prefixFamily), mayBeHalted) {
			if key.Halted != "" && !yield(ref) {
				return
			}
		}
	}
}

// mayBeHalted reports whether an encoded family.MemberState contains the CBOR key of the field Halted, followed by
// the start of a text string. It spares a scan the decoding of most keys.
func mayBeHalted(row []byte) bool {
	const fieldKey, majorTypeText = 18, 3
	for {
		_, row, _ = bytes.Cut(row, []byte{fieldKey})
		if len(row) == 0 {
			return false
		}
		if row[0]>>5 == majorTypeText {
			return true
		}
	}
}

func (v *View) isHalted(ref Ref) bool {
	key, ok := v.Family(ref)
	return ok && key.Halted != ""
}

func haltedRow(r Ref) []byte { return []byte(prefixHalted + r.Account + "/" + r.KeyID) }

func (s state) alarmsEnd() bool { return counter(s, RowLevel) >= levelAlarmsEnd }

// updateHaltedIndex keeps a key's row in the index of halted keys up to date.
func (s state) updateHaltedIndex(ref Ref, before, after *family.MemberState) {
	if before.Halted == after.Halted || !s.alarmsEnd() {
		return
	}
	if after.Halted == "" {
		s.Delete(haltedRow(ref))
		return
	}
	s.mark(haltedRow(ref))
}

// upgradeAlarms establishes the invariant of levelAlarmsEnd when the Region reaches that level. A recovery may come
// first, because a new life is the first record that a recovered Region writes.
func (s state) upgradeAlarms() {
	for _, ref := range slices.Collect(NewView(s, s.place).scanHalted()) {
		s.mark(haltedRow(ref))
	}
	s.endEarlierAlarms()
}

// endEarlierAlarms lets the keys that were halted in an earlier life take part in the Region's recovery.
func (s state) endEarlierAlarms() {
	if !s.alarmsEnd() {
		return
	}
	for _, key := range NewView(s, s.place).HaltedKeys() {
		if !key.Recovered {
			continue
		}
		before := localOrNew(s, key.Ref())
		after := *before
		after.Halted = ""
		s.putFamily(key.Ref(), before, &after)
	}
}
