package clients

import (
	"iter"
	"math/bits"
	"slices"
	"strings"
)

// This file models the state of a key in one Region. It follows the table of key states in the AWS
// KMS documentation, and shares no code with the key engine, whose decisions it checks.

// states is a set of key states.
type states uint16

const (
	absent states = 1 << iota
	unborn        // absent, but a request from before the history may still create it
	creating
	enabled
	updating
	disabled
	pendingImport
	awaitingReplicas // PendingReplicaDeletion
	scheduled        // PendingDeletion, with a waiting period that began in the history
	scheduledEarlier // PendingDeletion, with a waiting period that may end at any time

	stateCount = iota

	anyState        = states(1<<stateCount - 1)
	missing         = absent | unborn
	live            = anyState &^ missing
	usable          = enabled | updating
	pendingDeletion = scheduled | scheduledEarlier
	doomed          = pendingDeletion | awaitingReplicas
)

var stateNames = [stateCount]string{
	"absent", "absent", "Creating", "Enabled", "Updating", "Disabled", "PendingImport", "PendingReplicaDeletion",
	"PendingDeletion", "PendingDeletion",
}

// statesNamed returns the states that the API shows as name. Any other name, such as Unavailable,
// shows only that the key exists.
func statesNamed(name string) states {
	var named states
	for s := range live.each() {
		if stateNames[s.index()] == name {
			named |= s
		}
	}
	if named == 0 {
		return live
	}
	return named
}

// each yields the states of a set one at a time.
func (s states) each() iter.Seq[states] {
	return func(yield func(states) bool) {
		for rest := s; rest != 0; rest &= rest - 1 {
			if !yield(rest & -rest) {
				return
			}
		}
	}
}

func (s states) index() int { return bits.TrailingZeros16(uint16(s)) }

func (s states) String() string {
	var names []string
	for one := range s.each() {
		names = append(names, stateNames[one.index()])
	}
	return strings.Join(slices.Compact(names), " or ")
}

// accepting returns the set of key states in which an operation can succeed, following AWS's table of key
// states. usable is Enabled or Updating, doomed is PendingDeletion or PendingReplicaDeletion, and live is
// any state of an existing key.
func accepting(operation string) states {
	switch operation {
	case "Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
		"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext", "Sign", "Verify", "GenerateMac", "VerifyMac",
		"DeriveSharedSecret", "Encapsulate", "Decapsulate",
		"CreateGrant", "UpdatePrimaryRegion", "EnableKeyRotation", "DisableKeyRotation":
		return usable
	case "GetPublicKey":
		return usable | disabled
	case "ReplicateKey", "RotateKeyOnDemand":
		return enabled
	case "EnableKey", "DisableKey":
		return enabled | disabled
	case "ScheduleKeyDeletion":
		return live &^ (doomed | updating)
	case "CancelKeyDeletion":
		return doomed
	case "GetParametersForImport":
		return enabled | disabled | pendingImport
	case "ImportKeyMaterial":
		return usable | disabled | pendingImport
	case "DeleteImportedKeyMaterial":
		return live &^ (creating | updating)
	case "CreateAlias", "UpdateAlias", "TagResource", "UntagResource", "UpdateKeyDescription":
		return live &^ doomed
	}
	return live
}

// An effect is what a write does to the key state.
type effect uint8

const (
	noEffect effect = iota
	enable
	disable
	schedule
	cancel
	importMaterial
	importLast    // imports the only key material that the key may lack
	deleteCurrent // deletes key material that is or has been current
	deleteOther   // deletes key material that the key may not need
	replicate
	handOff
	effectCount
)

// apply returns the set of key states in which a write with effect e can leave key m, if the key is in the
// single state s. It returns 0 if e does not apply in that state. The set has several states if the outcome
// depends on something that the history does not show; onlyIf adds a state if its condition holds.
func (m *member) apply(e effect, s states) states {
	f := m.family
	isIn := func(set states) bool { return s&set != 0 }
	// A replica is incomplete if its deletion was scheduled and canceled before it received its key material.
	// It is then Disabled, and may stay so when material is imported or deleted.
	switch {
	case e == enable && isIn(enabled|disabled):
		return enabled
	case e == disable && isIn(enabled|disabled):
		return disabled
	case e == schedule && isIn(accepting("ScheduleKeyDeletion")):
		return scheduled | onlyIf(f.multi, awaitingReplicas) // a primary first waits for its replicas' deletion
	case e == cancel && isIn(pendingDeletion|awaitingReplicas):
		return disabled | onlyIf(f.mayImport, pendingImport) // the key may lack its imported material
	case e == importMaterial && isIn(pendingImport|disabled):
		mayNeedMore := !f.oneMaterial || m.mayBeIncomplete // the key is enabled only once it has all its materials
		return enabled | onlyIf(mayNeedMore, s)
	case e == importLast && isIn(pendingImport|disabled): // imports the only material that the key can lack
		return enabled
	case e == deleteCurrent && isIn(enabled|disabled): // deletes material that the key needs
		return pendingImport | onlyIf(m.mayBeIncomplete, s&disabled)
	case e == deleteOther && isIn(enabled|disabled): // deletes material that the key may or may not need
		return pendingImport | s
	case e == replicate && (isIn(missing) || m.mayBeReplaced): // a restore or forced promotion can replace a replica
		return creating
	case e == handOff && s == enabled: // UpdatePrimaryRegion
		return updating
	}
	return 0
}

func onlyIf(condition bool, s states) states {
	if condition {
		return s
	}
	return 0
}

// drift returns the states into which a key in state s can pass by time t without a request.
func (m *member) drift(s states, t int64) states {
	f := m.family
	switch s {
	case absent:
		return onlyIf(t >= f.guaranteedUntil, creating)
	case unborn:
		return onlyIf(f.multi, creating) | onlyIf(!f.multi, enabled|pendingImport)
	case creating:
		return onlyIf(!f.imported, enabled) | onlyIf(f.mayImport, pendingImport)
	case enabled:
		return onlyIf(t >= f.mayLoseMaterial, pendingImport) | onlyIf(f.unseenHandoffs(), updating)
	case disabled:
		return onlyIf(t >= f.mayLoseMaterial, pendingImport)
	case updating:
		return enabled
	case awaitingReplicas:
		return scheduled
	case scheduled: // a replica that was given up can return, and its primary must then outlive it
		return onlyIf(t >= m.deletionDue, absent) | onlyIf(t >= f.guaranteedUntil, awaitingReplicas)
	case scheduledEarlier:
		return absent | onlyIf(t >= f.guaranteedUntil, awaitingReplicas)
	}
	return 0
}

// reach returns s and the states into which it can drift by time t.
func (m *member) reach(s states, t int64) states {
	for {
		next := s
		for one := range s.each() {
			next |= m.drift(one, t)
		}
		if next == s {
			return s
		}
		s = next
	}
}

// credits counts, by effect, the writes that may still take effect.
type credits [effectCount]uint8

// maxCredits stands for any number of writes, and is never used up.
const maxCredits = 255

// A lifecycle holds the states that a key may be in at one point of a linearization, each with the
// uncertain writes that are left if it is in that state. Applying such a write only when a response
// needs it keeps it out of Porcupine's search, which is exponential in the number of open requests.
type lifecycle struct {
	possible states
	unspent  [stateCount]credits
}

// include adds the states s with the credits c, and reports whether that changed l. If several paths
// lead to a state, it keeps the highest count of each effect, which can only admit more histories.
func (l *lifecycle) include(s states, c credits) bool {
	before := *l
	l.possible |= s
	for one := range s.each() {
		left := &l.unspent[one.index()]
		for e := range left {
			left[e] = max(left[e], c[e])
		}
	}
	return *l != before
}

// expand adds every state that drift and uncertain writes can lead to by time t.
func (l *lifecycle) expand(m *member, t int64) {
	for changed := true; changed; {
		changed = false
		for s := range l.possible.each() {
			left := l.unspent[s.index()]
			changed = l.include(m.drift(s, t), left) || changed
			for e := range effectCount {
				if left[e] == 0 {
					continue
				}
				rest := left
				if rest[e] < maxCredits {
					rest[e]--
				}
				changed = l.include(m.apply(e, s), rest) || changed
			}
		}
	}
}

// next is the transition function of the key state in the linearizability check. l holds the states that
// key m may be in before s, one request's step, and the result those after it. There are none if the
// response contradicts l.
//
// An optional write, which may take effect later or never, is not applied here. It becomes a credit, which
// expand can spend to explain a later response. Each possible state has its own count of unspent credits
// per kind of write (effect), and passes them on to the states that follow from it.
func (l lifecycle) next(m *member, s *step) lifecycle {
	var after lifecycle
	switch {
	case s.gap: // unrecorded writes may have led to any state
		for before := range l.possible.each() {
			after.include(anyState, l.unspent[before.index()])
		}
		return after
	case s.optional:
		for before := range l.possible.each() {
			count := &l.unspent[before.index()][s.effect]
			if s.effect != noEffect && *count < maxCredits { // maxCredits stands for any number
				*count++
			}
		}
		return l
	}
	l.expand(m, s.end) // add the states that credits and background transitions can lead to
	for before := range l.possible.each() {
		unspent := l.unspent[before.index()]
		explainsResponse := before&s.need != 0
		if explainsResponse {
			after.include(m.result(s, before), unspent)
		} else if m.mayBeLost(s) { // s found no key, and a restore or forced promotion may have removed it
			after.include(absent, unspent)
		}
	}
	return after
}

// result returns the states in which step s leaves a key that was in one of the states from.
func (m *member) result(s *step, from states) states {
	if s.becomes != 0 {
		return s.becomes
	}
	var to states
	for one := range from.each() {
		if changed := m.apply(s.effect, one); changed != 0 {
			to |= changed
		} else {
			to |= one
		}
	}
	return to
}

// mayBeLost reports whether s found no key at a time when a takeover may have removed it.
func (m *member) mayBeLost(s *step) bool {
	return s.need == missing && s.end >= m.family.guaranteedUntil
}
