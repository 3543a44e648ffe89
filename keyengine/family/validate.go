package family

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Limits on the key records and replica status reports that are accepted from other Regions.
const (
	MaxMembers   = 128
	MaxMaterials = 2048
	MaxHeld      = 2 * MaxMaterials
	MaxReason    = 1024
	MaxRegion    = 64
	MaxCaller    = 16 << 10
	MaxCount     = 1 << 31 // upper bound for uint32 counters, which keeps them from overflowing
)

// Validate returns an error if a received key record is malformed. [Decide] assumes that records
// have passed this check. Validate does not check the writer's authority; signatures and the
// protocol rules do.
func (r *Record) Validate() error {
	v := r.Version
	switch {
	case v.Epoch == 0 || (v.Gen == 0) != (v.GenBy == ""):
		return fmt.Errorf("invalid key record version %v", v)
	case max(v.Gen, v.Epoch, v.Seq, r.Attempt) > MaxCount:
		return fmt.Errorf("key record version %v or its handoff attempt exceeds the counter limit", v)
	case r.PendingSince != nil && (v.Less(*r.PendingSince) || len(r.PendingSince.GenBy) > MaxRegion):
		return fmt.Errorf("key record %v has an invalid version for its pending key material", v)
	case r.Account == "" || r.KeyID == "":
		return errors.New("key record has no account or key ID")
	case len(r.Members) == 0 || len(r.Members) > MaxMembers:
		return fmt.Errorf("key record has an invalid number of members (primary and replicas): %d", len(r.Members))
	case len(r.Materials) > MaxMaterials:
		return fmt.Errorf("key record has too many key materials: %d", len(r.Materials))
	}
	if err := r.validateMembers(); err != nil {
		return err
	}
	return r.validateMaterials()
}

// validateMembers checks the record's list of members (the key's primary and replicas). It also checks
// that the primary, the Region that wrote the record and the target of any handoff are live members.
func (r *Record) validateMembers() error {
	for i := range r.Members {
		m := &r.Members[i]
		switch {
		case m.Region == "" || len(m.Region) > MaxRegion:
			return errors.New("key record has a member with an empty or overlong Region name")
		case i > 0 && strings.Compare(r.Members[i-1].Region, m.Region) >= 0:
			return errors.New("key record members are unsorted or duplicated")
		case m.Inc.Epoch == 0 || r.Version.Less(m.Inc):
			return fmt.Errorf("key record member %s has an incarnation that is unset or newer than the record",
				m.Region)
		case m.Init != nil && (len(m.Init.Caller) > MaxCaller || len(m.Init.By) > MaxReason):
			return fmt.Errorf("key record member %s has an oversized caller identity", m.Region)
		case m.Fenced && !m.Gone:
			return fmt.Errorf("key record member %s is marked fenced (its Region was declared lost) but not gone",
				m.Region)
		}
	}

	primary, writer := r.member(r.Primary), r.member(r.Writer)
	// To move the primary role (a handoff), the old primary writes an offer: record 0 of the next epoch,
	// which names the new primary. Every other record is written by the primary that it names.
	writtenByOther := r.Writer != r.Primary
	isOffer := r.Version.Seq == 0 && r.Version.Epoch > 1
	switch {
	case primary == nil || primary.Gone:
		return errors.New("key record's primary is not a live member of the multi-Region key")
	case writer == nil || writer.Gone:
		return errors.New("key record's writer is not a live member of the multi-Region key")
	case writtenByOther != isOffer:
		return errors.New("key record's writer must be its primary, except in a handoff offer")
	}

	if h := r.Handoff; h != nil {
		to := r.member(h.To)
		toLiveReplica := to != nil && !to.Gone && h.To != r.Primary
		if !toLiveReplica || h.Attempt != r.Attempt {
			return errors.New("key record's handoff (change of primary Region) has an invalid target or attempt number")
		}
		if len(h.Caller) > MaxCaller || len(h.By) > MaxReason {
			return errors.New("key record's handoff (change of primary Region) has an oversized caller identity")
		}
	}
	return nil
}

func (r *Record) validateMaterials() error {
	for i := range r.Materials {
		m := &r.Materials[i]
		if m.ID.IsZero() || m.Number > MaxCount {
			return errors.New("key record has key material with a missing ID or an invalid number")
		}
		if len(m.Description) > MaxReason {
			return errors.New("key record has key material with an overlong description")
		}
		if i > 0 && r.Materials[i-1].Number >= m.Number {
			return errors.New("key record's materials are not sorted by number")
		}
	}
	if len(slices.Compact(ids(r.Materials))) != len(r.Materials) {
		return errors.New("key record lists the same key material twice")
	}
	unlisted := func(id MaterialID) bool { return !id.IsZero() && !lists(r.Materials, id) }
	if unlisted(r.Current) || unlisted(r.Pending) {
		return errors.New("key record does not list its current or pending key material")
	}
	return nil
}

// Validate returns an error if a status report received from a replica is malformed.
func (s *Status) Validate() error {
	switch {
	case s.From == "" || len(s.From) > MaxRegion:
		return errors.New("replication status report has an empty or overlong Region name")
	case s.Inc.Epoch == 0 || s.Applied.Epoch == 0:
		return errors.New("replication status report has no replica incarnation number or key record version")
	case s.State < Creating || s.State > Deleted:
		return fmt.Errorf("replication status report has invalid key state %v", s.State)
	case len(s.Held) > MaxHeld || len(s.Reason) > MaxReason:
		return errors.New("replication status report has too many key materials or an overlong reason")
	case slices.ContainsFunc(s.Held, MaterialID.IsZero):
		return errors.New("replication status report lists key material without an ID")
	}
	for i := 1; i < len(s.Held); i++ {
		if s.Held[i-1].Compare(s.Held[i]) >= 0 {
			return errors.New("replication status report's key materials are unsorted or duplicated")
		}
	}
	return nil
}
