package keyengine

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// minHandoffTimeout is the smallest allowed timeout for UpdatePrimaryRegion, in milliseconds (rule
// R6 in package family). The index of scheduled work uses this minimum, because the configured
// timeout is not part of the state. If that timeout is longer, RunDue does nothing until it
// expires.
const minHandoffTimeout = 30_000

// live reports whether the key exists in this Region and has not been deleted.
func live(s *family.MemberState) bool {
	return s != nil && s.State != family.None && s.State != family.Deleted
}

// putFamily stores a key's lifecycle and replication state, and is the only writer of those rows
// (prefix "f/"). It also maintains the indexes of pending replication, scheduled work and halted keys, and
// the key count. It cleans up after deleted keys and erased key material.
func (s state) putFamily(ref Ref, before, after *family.MemberState) {
	s.put(familyRow(ref), after)
	s.updateIndex(obligationRows(s.place, ref, before), obligationRows(s.place, ref, after))
	s.updateIndex(dueRows(s.place, ref, before), dueRows(s.place, ref, after))
	s.updateHaltedIndex(ref, before, after)
	s.erase(ref, before, after)
	switch was, is := live(before), live(after); {
	case !was && is:
		s.add(prefixCount+ref.Account, +1)
	case was && !is:
		s.add(prefixCount+ref.Account, -1)
		s.deleteKeyRows(ref)
	}
}

// updateIndex replaces the index rows in before with those in after, writing only the difference.
func (s state) updateIndex(before, after [][]byte) {
	for _, k := range before {
		if !containsKey(after, k) {
			s.Delete(k)
		}
	}
	for _, k := range after {
		if !containsKey(before, k) {
			s.mark(k)
		}
	}
}

func containsKey(keys [][]byte, k []byte) bool {
	return slices.ContainsFunc(keys, func(other []byte) bool { return string(other) == string(k) })
}

// deleteKeyRows removes a deleted key's Region-local properties, aliases, grants and usage data.
func (s state) deleteKeyRows(ref Ref) {
	if key, ok := load[Key](s, keyRow(ref)); ok && key.StoreID != "" {
		s.Delete(backingKeyRow(StoreRef{ref.Account, key.StoreID}, key.ManagerKey))
	}
	s.Delete(keyRow(ref))
	s.Delete(usedRow(ref))
	s.deleteKeyGrants(ref)
	for _, index := range keysWith(s, aliasOfKeyRow(ref, ""), MaxAliasesPerKey) {
		name := string(index[len(aliasOfKeyRow(ref, "")):])
		s.Delete(aliasRow(ref.Account, name))
		s.Delete(index)
	}
}

// obligationRows returns a key's rows in the index of pending replication, one for each Region that
// must be sent an update.
func obligationRows(p Place, ref Ref, s *family.MemberState) [][]byte {
	if s.State == family.None {
		return nil
	}
	var keys [][]byte
	for _, o := range family.Obligations(p.Region, s) {
		if k := obligationRow(o.To, ref); !containsKey(keys, k) {
			keys = append(keys, k)
		}
	}
	return keys
}

// dueRows returns a key's row in the index of scheduled work, or nothing if no work is scheduled.
func dueRows(p Place, ref Ref, s *family.MemberState) [][]byte {
	at, ok := dueAt(p, s)
	if !ok {
		return nil
	}
	return [][]byte{dueRow(at, ref)}
}

// dueAt returns the earliest time, in Unix milliseconds, at which the key has scheduled work: its
// deletion, the timeout of a move of its primary (handoff), the expiry of imported material, or the
// end or start of a rotation. ok is false if there is none.
func dueAt(p Place, key *family.MemberState) (at int64, ok bool) {
	consider := func(t int64) {
		if !ok || t < at {
			at, ok = t, true
		}
	}
	if key.Suspended { // nothing is due during recovery from log loss, except resuming as soon as possible
		return 0, family.CanResume(p.Region, key)
	}
	if !live(key) {
		return 0, false
	}
	if key.State == family.PendingDeletion {
		consider(key.DeletionAt)
	}
	if isPrimary(p, key) && key.Record.Handoff != nil {
		consider(key.HandoffAt + minHandoffTimeout)
	}
	if t, expires := family.Expiry(key); expires {
		consider(t)
	}
	if t, waiting := family.RotationEnd(p.Region, key); waiting {
		consider(t)
	}
	if autoRotates(p, key) {
		consider(key.Record.Rotation.NextAt)
	}
	return at, ok
}

func isPrimary(p Place, s *family.MemberState) bool { return s.Record.Primary == p.Region }

// autoRotates reports whether the key's current state allows an automatic rotation to start.
func autoRotates(p Place, s *family.MemberState) bool {
	return s.State == family.Enabled && !s.Updating && s.Halted == "" && !s.Suspended && isPrimary(p, s) &&
		s.Record.Rotation.Enabled && s.Record.Pending.IsZero()
}

func (e FamilyEvent) evolve(s state) {
	before := localOrNew(s, e.Ref)
	after := *before
	family.Evolve(s.place.Region, &after, e.Event)
	s.putFamily(e.Ref, before, &after)
}

func (e MaterialsWrapped) evolve(s state) {
	for _, m := range e.Materials {
		s.raise(RowLeaf, m.Leaf+1)
	}
}

func (e PeerSeen) evolve(s state) { s.raise(prefixPeer+e.Region, e.Life) }

func (e SealingKeyAdvanced) evolve(s state) { s.raise(RowStep, e.Step) }
