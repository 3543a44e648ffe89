package effects

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keystate"
)

// This file checks that a logged write should have been accepted. A client cannot tell the key's state and role at the
// moment of its write, nor what the Region then knew of the key's other Regions. The log has all three.

// checkPreconditions compares the key before a write with AWS's table of key states, and with the write's demands on
// the other Regions.
func (e *effect) checkPreconditions() error {
	resumed := e.before.Suspended && !e.after.Suspended // a recovery can end, and change the key, within the command
	if !e.before.Live() || resumed {
		return nil
	}
	state := e.before.State.String()
	if e.before.State == family.Enabled && e.before.Updating {
		state = keystate.Updating
	}
	isPrimary := e.before.Record.Primary == e.region
	if err := cmp.Or(clients.CheckAccepts(e.operation, state, isPrimary), e.checkOtherRegions()); err != nil {
		return fmt.Errorf("the request should have been rejected: %w", err)
	}
	changesShared := e.after.Record.Version != e.before.Record.Version
	return require(isPrimary || !changesShared, "a replica has changed what only its primary may")
}

func (e *effect) checkOtherRegions() error {
	shared := &e.before.Record
	switch e.operation {
	case "ReplicateKey":
		return require(!hasMember(e.before, e.in.ReplicaRegion), "the key already existed in %s", e.in.ReplicaRegion)
	case "UpdatePrimaryRegion":
		return e.checkMove()
	case "ImportKeyMaterial":
		adds := len(e.after.Record.Materials) > len(shared.Materials)
		return require(!adds || shared.Pending.IsZero(), "other material was pending rotation")
	case "RotateKeyOnDemand":
		if shared.External() && !shared.RotatingOnDemand() { // otherwise the rotation itself waits for the replicas
			return e.checkImportedEverywhere(shared.Pending)
		}
	}
	return nil
}

// checkMove requires that UpdatePrimaryRegion joins the move under way, or else asks the primary for one of the key's
// Regions.
func (e *effect) checkMove() error {
	shared, target := &e.before.Record, e.in.PrimaryRegion
	if e.before.Updating {
		underway := shared.Primary // once the old primary has given up its role
		if shared.Handoff != nil {
			underway = shared.Handoff.To
		}
		return require(target == underway, "a move to %s was under way", underway)
	}
	return cmp.Or(
		require(shared.Primary == e.region, "the key was a replica"),
		require(hasMember(e.before, target), "the key had no replica in %s", target),
	)
}

// checkImportedEverywhere requires that every replica has reported its import of the material.
func (e *effect) checkImportedEverywhere(id family.MaterialID) error {
	for _, m := range e.before.Record.Members {
		holds := func(s family.Status) bool {
			return s.From == m.Region && s.Inc == m.Inc && slices.Contains(s.Held, id)
		}
		if m.Region != e.region && !m.Gone && !slices.ContainsFunc(e.before.Statuses, holds) {
			return fmt.Errorf("the replica in %s had not reported the new material", m.Region)
		}
	}
	return nil
}

// hasMember reports whether the key record lists a primary or a replica in region.
func hasMember(key *family.MemberState, region string) bool {
	m := memberIn(key, region)
	return m.Region != "" && !m.Gone
}
