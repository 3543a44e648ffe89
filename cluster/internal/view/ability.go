package view

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Values of the operation fields of [Ability].
const (
	Yes            = "yes"
	No             = "no"
	Never          = "-"     // not applicable to this key type, or no Region is left to replicate to
	Part           = "part"  // Decrypt works only for ciphertexts under the key materials that this Region holds
	AfterFence     = "waits" // a rotation can start, but completes only after the lost Region is fenced
	AlreadyPrimary = "is"
	Forced         = "forced" // possible only with force-promote
)

// Ability lists the operations that a Region could still perform on a key if another Region were
// lost now.
type Ability struct {
	Key       string `json:"key"` // key ID
	Region    string `json:"region"`
	Role      string `json:"role"`
	State     string `json:"state"`
	Encrypt   string `json:"encrypt"` // also covers GenerateDataKey
	Decrypt   string `json:"decrypt"`
	Sign      string `json:"sign"` // also covers GenerateMac and DeriveSharedSecret
	Replicate string `json:"replicate"`
	Rotate    string `json:"rotate"`
	Promote   string `json:"promote"`          // whether the Region can become the primary
	Why       string `json:"why,omitempty"`    // explains the unavailable operations
	Behind    string `json:"behind,omitempty"` // if no primary would remain, a Region with a newer key record
}

// abilitiesWithout returns the operations that each surviving primary or replica of multi-Region key f could
// perform if the Region named by lost were destroyed, and why any would fail. all lists the cluster's Regions.
func (f *keyFamily) abilitiesWithout(lost string, all []string) (list []Ability) {
	// Of the key's states in the surviving Regions, the one with the latest version names the primary.
	newest := f.newest(func(r string) bool { return r != lost })
	if newest == nil {
		return nil
	}
	primary := f.at(newest.Shared.Primary)
	if newest.Shared.Primary == lost || !live(primary) {
		primary = nil // the key has no primary until an operator runs force-promote
	}
	for _, region := range all {
		s := f.at(region)
		if region == lost || !live(s) {
			continue
		}
		a := Ability{Key: f.key, Region: region, Role: s.Own.Role, State: s.Own.State}
		materialsInUse := f.inUse()       // the key materials that any Region may have encrypted with
		a.setCryptoOps(s, materialsInUse) // Encrypt, Decrypt and Sign
		a.setPrimaryOps(f, s, lost, all)  // Replicate and Rotate
		a.setPromote(s, primary)          // whether this Region could become the primary
		if a.Why == "" {                  // a reason why cryptographic operations fail takes precedence
			a.Why = managementObstacle(s, primary, a.Promote)
		}
		// If a new primary is needed, recommend the Region that has missed the fewest updates.
		if primary == nil && timeline.Older(s.Shared.Version, newest.Shared.Version) {
			a.Behind = newest.Region
			a.Why += "; " + newest.Region + " has a newer key record: promote that Region instead"
		}
		list = append(list, a)
	}
	return list
}

// inUse returns the IDs of the key materials that any Region may have encrypted with, including a
// Region that an operator declared lost (fenced) and that has not learned of it yet.
func (f *keyFamily) inUse() (ids []string) {
	for _, s := range f.states {
		for _, m := range s.Shared.Materials {
			if m.ID != s.Shared.Pending && !slices.Contains(ids, m.ID) {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}

// setCryptoOps fills in Encrypt, Decrypt and Sign.
func (a *Ability) setCryptoOps(s *adminapi.KeyState, inUse []string) {
	a.Encrypt = Never
	a.Decrypt = Never
	a.Sign = Never
	works := No
	if s.Own.State == keystate.Enabled || s.Own.State == keystate.Updating {
		works = Yes
	} else {
		a.Why = "the key is " + s.Own.State
	}
	if s.Shared.Usage != "ENCRYPT_DECRYPT" {
		a.Sign = works
		return
	}
	a.Encrypt, a.Decrypt = works, works
	if works == No {
		return
	}
	if len(s.Own.Held) == 0 {
		a.Encrypt = No
	}
	if slices.ContainsFunc(inUse, func(id string) bool { return !slices.Contains(s.Own.Held, id) }) {
		a.Decrypt = Part
	}
}

// setPrimaryOps fills in Replicate and Rotate, which only a primary key can do. s is the state of key f
// in a Region that survives the loss of Region lost. No means that an operation would fail, and Never
// that it does not apply.
func (a *Ability) setPrimaryOps(f *keyFamily, s *adminapi.KeyState, lost string, regions []string) {
	isWorkingPrimary := s.Own.Role == "PRIMARY" && manageable(s)
	canTakeReplica := func(r string) bool { return r != lost && !listed(s.Shared, r) && !live(f.at(r)) }
	switch {
	case !isWorkingPrimary:
		a.Replicate = No
	case slices.ContainsFunc(regions, canTakeReplica):
		a.Replicate = Yes
	default: // every surviving Region already has the key
		a.Replicate = Never
	}
	switch {
	case !supportsRotation(s):
		a.Rotate = Never
	case !isWorkingPrimary:
		a.Rotate = No
	case listed(s.Shared, lost), s.Shared.Pending != "":
		a.Rotate = AfterFence // for every replica, even a lost one, and for any rotation in progress
	default:
		a.Rotate = Yes
	}
}

// managementObstacle explains why a surviving Region could not manage a key or become its primary, or
// returns "". s is the key's state in that Region, and promote the Region's Ability.Promote. primary is
// the key's state in its actual primary Region, or nil if no primary would remain.
func managementObstacle(s, primary *adminapi.KeyState, promote string) string {
	claimsPrimary := s.Own.Role == "PRIMARY" // after force-promote, two Regions may claim the role
	switch {
	case claimsPrimary && s != primary:
		return "another Region was force-promoted, and this Region has not learned of it yet"
	case primary == nil:
		return "the key would have no primary"
	case claimsPrimary && !manageable(s):
		return "the key is " + s.Own.State
	case s != primary && promote == No:
		const why = "the primary in %s has not seen this replica as Enabled, or cannot hand off (its state is %s)"
		return fmt.Sprintf(why, primary.Region, primary.Own.State)
	}
	return ""
}

// supportsRotation reports whether the key is a symmetric encryption key whose material KMS generates.
func supportsRotation(s *adminapi.KeyState) bool {
	return s.Shared.Spec == "SYMMETRIC_DEFAULT" && s.Shared.Usage == "ENCRYPT_DECRYPT" && s.Shared.Origin == "AWS_KMS"
}

// manageable reports whether a key accepts management requests in this Region: it is enabled, and
// not halted, recovering or handing off the primary role.
func manageable(s *adminapi.KeyState) bool {
	isWaiting := len(s.Own.AwaitedRegions) > 0 || s.Shared.Handoff != ""
	return s.Own.State == keystate.Enabled && s.Own.Halted == "" && !isWaiting
}

// setPromote fills in Promote: whether the Region could become the key's primary.
func (a *Ability) setPromote(s, primary *adminapi.KeyState) {
	intact := s.Own.Complete && s.Own.Halted == "" && len(s.Own.AwaitedRegions) == 0
	eligible := intact && slices.Contains([]string{keystate.Enabled, keystate.Disabled, keystate.Updating}, s.Own.State)
	seenEnabled := func(r adminapi.ReplicaStatus) bool { return r.From == s.Region && r.State == keystate.Enabled }
	switch {
	case s.Own.Role == "PRIMARY":
		a.Promote = AlreadyPrimary
	case primary == nil && eligible && s.Own.Role != "ORPHAN":
		a.Promote = Forced
	case primary != nil && primary.Shared.Handoff == s.Region: // a handoff to this Region is already in progress
		a.Promote = Yes
	case primary == nil, !manageable(primary), s.Own.State != keystate.Enabled, !listed(primary.Shared, s.Region):
		a.Promote = No
	case slices.ContainsFunc(primary.Own.ReplicaStatuses, seenEnabled):
		a.Promote = Yes
	default:
		a.Promote = No
	}
}
