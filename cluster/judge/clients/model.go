package clients

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// presence records whether a key, alias or grant exists in the model.
type presence uint8

const (
	undetermined presence = iota // not yet determined by the history
	absent
	present
)

// state is the model state of one key, alias or grant. In the zero value, everything is unknown.
type state struct {
	is presence

	// Alias state.
	target string // target key ID; empty if unknown

	// Key state.
	key       string // KMS KeyState; empty if unknown
	text      string // key description
	textKnown bool
	material  string // current key material ID; empty if unknown
	retired   string // material retired by rotation, which cannot become current again
	multi     bool   // multi-Region key, whose state and material change asynchronously
	deleting  bool   // multi-Region key pending deletion, which may vanish and be re-created
	rotates   bool   // automatic rotation is on, so the material may change at any time
	rotations int    // on-demand rotations that were requested but not yet seen to end
	imported  bool   // imported material, whose import, deletion and expiry change the key state
}

// next is the model's transition function. It returns the state after a request, and false if the
// recorded response is impossible in state s.
func next(s state, st step) (state, bool) {
	if s.is == undetermined && st.fresh {
		s.is = absent
	}
	switch st.object.Kind {
	case "alias":
		return nextAlias(s, st)
	case "grant":
		return nextGrant(s, st)
	}
	return nextKey(s, st)
}

// expect reports whether the model allows the object to be in the given existence state (present or
// absent). If existence was undetermined, expect sets it.
func (s *state) expect(is presence) bool {
	if s.is == undetermined {
		s.is = is
	}
	return s.is == is
}

// nextAlias is the transition function for an alias, modeled as a register that holds a key ID.
func nextAlias(s state, st step) (state, bool) {
	e := st.entry
	done, maybe := e.Outcome == history.OK, e.Outcome == history.Unknown
	switch e.Operation {
	case "CreateAlias":
		switch {
		case maybe:
			if s.is != present {
				s.is, s.target = present, e.Ask.Target
			}
			return s, true
		case done:
			ok := s.expect(absent)
			s.is, s.target = present, e.Ask.Target
			return s, ok
		case e.Code == kmsapi.AlreadyExistsException:
			return s, s.expect(present)
		}
	case "UpdateAlias":
		if done && !s.expect(present) {
			return s, false
		}
		if done || maybe && s.is != absent {
			s.is, s.target = present, e.Ask.Target
		}
	case "DeleteAlias":
		if done && !s.expect(present) || e.Code == kmsapi.NotFoundException && !s.expect(absent) {
			return s, false
		}
		if done || maybe {
			s.is, s.target = absent, ""
		}
	case "DescribeKey":
		if done {
			return s.pointsTo(e.Answer.Key)
		}
		if e.Code == kmsapi.NotFoundException {
			return s, s.expect(absent)
		}
	case "ListAliases":
		if target, found := e.Answer.Aliases[strings.TrimPrefix(st.object.ID, e.Account+":")]; found {
			return s.pointsTo(target)
		}
		return s, s.expect(absent)
	}
	return s, true
}

// pointsTo applies a read that observed the alias pointing to key, and reports whether that is
// consistent with s.
func (s state) pointsTo(key string) (state, bool) {
	if !s.expect(present) || s.target != "" && s.target != key {
		return s, false
	}
	s.target = key
	return s, true
}

// nextGrant is the transition function for a grant, which is created once and revoked or retired
// once.
func nextGrant(s state, st step) (state, bool) {
	e := st.entry
	done := e.Outcome == history.OK
	switch e.Operation {
	case "CreateGrant":
		s.is = present // CreateGrant is idempotent for named grants
	case "RevokeGrant", "RetireGrant":
		if done && !s.expect(present) || e.Code == kmsapi.NotFoundException && !s.expect(absent) {
			return s, false
		}
		if done || e.Outcome == history.Unknown {
			s.is = absent
		}
	case "ListGrants":
		if slices.Contains(e.Answer.Grants, st.object.ID) {
			return s, s.expect(present)
		}
		return s, s.expect(absent)
	}
	return s, true
}
