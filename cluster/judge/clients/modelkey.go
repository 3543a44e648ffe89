package clients

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Key states that change only through client requests.
const (
	enabled         = string(kmsapi.KeyStateEnabled)
	disabled        = string(kmsapi.KeyStateDisabled)
	pendingDeletion = string(kmsapi.KeyStatePendingDeletion)
)

// A rule gives an operation's precondition and effect on the state of a single-Region key.
type rule struct {
	in []string // key states in which the operation succeeds
	to string   // resulting key state; empty if unchanged
}

func ruleOf(op string) rule {
	live := []string{enabled, disabled}
	switch op {
	case "EnableKey":
		return rule{live, enabled}
	case "DisableKey":
		return rule{live, disabled}
	case "ScheduleKeyDeletion":
		return rule{live, pendingDeletion}
	case "CancelKeyDeletion":
		return rule{[]string{pendingDeletion}, disabled}
	case "UpdateKeyDescription", "ImportKeyMaterial", "DeleteImportedKeyMaterial":
		return rule{live, ""}
	}
	return rule{[]string{enabled}, ""} // rotation and cryptographic operations
}

// nextKey is the transition function for a key in one Region. It follows the key state table in the
// AWS KMS documentation.
func nextKey(s state, st step) (state, bool) {
	e := st.entry
	s.multi = s.multi || strings.HasPrefix(st.object.ID, "mrk-")
	s.imported = s.imported || showsImport(e)
	switch {
	case e.Operation == "CreateKey":
		ok := s.is == absent
		a := e.Answer
		return state{
			is:        present,
			key:       a.State,
			text:      e.Ask.Description,
			textKnown: true,
			material:  a.Material,
			multi:     a.MultiRegion,
			imported:  s.imported,
		}, ok
	case e.Outcome == history.Fault:
		return nextKeyOnError(s, e)
	case e.Outcome == history.OK && !s.expect(present):
		return s, false
	case e.Operation == "DescribeKey":
		return observeMetadata(s, e)
	}
	r := ruleOf(e.Operation)
	fits := !s.keyStateKnown() || slices.Contains(r.in, s.key)
	if e.Outcome == history.Unknown {
		if !fits || s.is == absent {
			return s, true // the request would have been rejected, so it had no effect
		}
	} else if !fits {
		return s, false
	}
	return applyEffect(s, e, r)
}

// tracked reports whether the model tracks transitions out of the given key state. Other states can
// change without a client request.
func tracked(key string) bool { return key == enabled || key == disabled || key == pendingDeletion }

// keyStateKnown reports whether the model knows the key's KeyState.
func (s state) keyStateKnown() bool { return !s.multi && !s.imported && tracked(s.key) }

// showsImport reports whether a request shows that its key has imported material.
func showsImport(e *history.Entry) bool {
	changesMaterial := e.Operation == "ImportKeyMaterial" || e.Operation == "DeleteImportedKeyMaterial"
	return (changesMaterial && e.Outcome != history.Fault) || e.Answer.State == string(kmsapi.KeyStatePendingImport)
}

// nextKeyOnError handles a rejected request, checking that its error code is consistent with the
// key's state.
func nextKeyOnError(s state, e *history.Entry) (state, bool) {
	switch e.Code {
	case kmsapi.NotFoundException:
		if s.multi {
			return multiRegionNotFound(s)
		}
		if s.is == present && (s.key == pendingDeletion || s.key == "") {
			return state{is: absent}, true // the deletion waiting period has ended
		}
		return s, e.Ask.Alias != "" || s.expect(absent)
	case kmsapi.DisabledException:
		if !s.expect(present) {
			return s, false
		}
		return s.observeState(disabled)
	case kmsapi.KMSInvalidStateException:
		if !s.expect(present) {
			return s, false
		}
		r := ruleOf(e.Operation)
		return s, !s.keyStateKnown() || !slices.Contains(r.in, s.key)
	}
	return s, true
}

// multiRegionNotFound handles NotFoundException for a multi-Region key, which is valid before the
// replica is created or after its deletion was scheduled. The replica may appear at any later time,
// because the primary Region creates it.
func multiRegionNotFound(s state) (state, bool) {
	if s.is == present {
		return state{multi: true}, s.deleting
	}
	return s, true
}

// observeState applies a read of the key's KeyState and reports whether that is consistent with s.
func (s state) observeState(key string) (state, bool) {
	if s.multi || s.key == key {
		return s, true
	}
	if s.keyStateKnown() && tracked(key) {
		return s, false
	}
	s.key = key
	return s, true
}

// observeMetadata applies a DescribeKey response, checking its description, key state and current
// key material.
func observeMetadata(s state, e *history.Entry) (state, bool) {
	a := e.Answer
	if a.MultiRegion {
		s.multi = true
	}
	if s.textKnown && s.text != a.Description && !s.deleting {
		return s, false
	}
	s.text, s.textKnown = a.Description, true
	s, ok := s.observeState(a.State)
	if !ok {
		return s, false
	}
	return s.observeMaterial(a.Material)
}

// observeMaterial applies a read of the key's current material ID and reports whether that is
// consistent with s. A rotation may end at any time after its request.
func (s state) observeMaterial(material string) (state, bool) {
	switch {
	case s.multi || s.rotates || material == "" || material == s.material:
		return s, true
	case s.material == "":
		s.material = material
		return s, true
	case s.rotations == 0 || material == s.retired:
		return s, false
	}
	s.retired, s.material = s.material, material
	s.rotations--
	return s, true
}

// applyEffect returns the key's state after a request that succeeded or may have succeeded.
func applyEffect(s state, e *history.Entry, r rule) (state, bool) {
	if r.to != "" {
		s.key = r.to
	} else if s.key == "" && !s.multi && len(r.in) == 1 && e.Outcome == history.OK {
		s.key = r.in[0]
	}
	switch e.Operation {
	case "ScheduleKeyDeletion":
		s.deleting = s.multi
	case "CancelKeyDeletion":
		s.deleting = s.deleting && e.Outcome == history.Unknown
	case "UpdateKeyDescription":
		s.text, s.textKnown = e.Ask.Description, true
	case "EnableKeyRotation":
		s.rotates = true
	case "RotateKeyOnDemand":
		s.rotations++
	case "GenerateDataKey", "GenerateDataKeyWithoutPlaintext":
		return s.observeMaterial(e.Answer.Material)
	}
	return s, true
}
