package protocol

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// LivenessViolations returns the liveness properties that do not hold yet. An empty result means
// that the key has converged across Regions.
func (c *Checker) LivenessViolations() []Finding {
	c.findings = nil
	var primaries []*member
	for _, m := range c.members {
		if family.IsPrimary(m.region, &m.local) {
			primaries = append(primaries, m)
		}
	}
	// A Region that an operator declared lost can return, and must then converge.
	const includeLostRegions = true
	if !c.someLive(includeLostRegions) { // the key exists nowhere
		c.checkObligations()
		return c.findings
	}
	if len(primaries) != 1 { // the primary role passes between Regions like a token
		text := fmt.Sprintf("the key exists but has %d primaries instead of one", len(primaries))
		return []Finding{{Invariant: TokenNotLost, Text: text}}
	}
	primary := &primaries[0].local
	// Each replica in the primary's key record (Shared) must exist, unless it is marked as deleted (Gone).
	for _, listed := range primary.Record.Members {
		state := c.member(listed.Region).local.State
		if !listed.Gone && (state == family.None || state == family.Deleted) {
			c.fail(MembersKnown, primaries[0], "still lists the replica in %s (incarnation %v), whose state is %v",
				listed.Region, listed.Inc, state)
		}
	}
	for _, m := range c.members {
		if m.local.Live() {
			c.checkConverged(m, primary) // compares the Region's copy of the key with the primary's
		} else if m.local.Orphan { // deleted, but keeps key material until the primary has received it
			c.fail(OrphansSalvaged, m, "the deleted replica still holds unsalvaged key material")
		}
	}
	c.checkObligations()
	// A rotation is in progress if a client has requested one, or if generated key material awaits activation.
	// Imported (External) material can stay pending for as long as the client likes. A rotation can also have a
	// configured minimum duration, and waiting for that to pass is not a lack of progress.
	rotationRequested := primary.Record.RotateAt != 0
	generatedMaterialPending := !primary.Record.Pending.IsZero() && !primary.Record.External()
	_, waitsOnlyForClock := family.RotationEnd(primaries[0].region, primary)
	if (rotationRequested || generatedMaterialPending) && !waitsOnlyForClock {
		c.fail(RotationCompletes, primaries[0], "rotation to key material %s is still pending",
			short(primary.Record.Pending))
	}
	return c.findings
}

// checkObligations checks that no Region has anything left to send, and that no Region without the key is
// still recovering it.
func (c *Checker) checkObligations() {
	for _, m := range c.members {
		if m.local.Suspended && !m.local.Live() {
			c.fail(NothingStuck, m, "the key does not exist, but is still suspended")
		}
		for _, o := range family.Obligations(m.region, &m.local) {
			c.fail(NothingStuck, m, "replication to %s is still pending", o.To)
		}
	}
}

// checkConverged checks that a live copy of the key has caught up with the primary's state s.
func (c *Checker) checkConverged(m *member, s *family.MemberState) {
	l := &m.local
	lacksMaterial := len(l.Held) != len(s.Record.Materials) && !l.Record.External()
	unfinished := !l.Complete || l.State == family.Creating
	switch {
	case l.Suspended:
		c.fail(NothingStuck, m, "the key is still suspended, waiting for Regions %v", l.Awaits)
	case l.Record.Version != s.Record.Version || lacksMaterial:
		c.fail(SharedPropertiesConverge, m, "has key record %v and %d materials, but the primary has %v and %d",
			l.Record.Version, len(l.Held), s.Record.Version, len(s.Record.Materials))
	case l.Updating || (unfinished && !c.allMaterialLost(s)):
		c.fail(NothingStuck, m, "the key is stuck: state %v, updating %v, complete %v", l.State, l.Updating, l.Complete)
	}
	for _, id := range c.used {
		if !m.local.Record.External() && !m.holds(id) {
			c.fail(DecryptAnywhere, m, "still lacks key material %s after healing", short(id))
		}
	}
}

// allMaterialLost reports whether the key has no current material and no Region holds any to
// recover.
func (c *Checker) allMaterialLost(s *family.MemberState) bool {
	canSupply := func(m *member) bool { return m.local.Record.External() || len(m.local.Held) > 0 }
	return s.Record.Current.IsZero() && !slices.ContainsFunc(c.members, canSupply)
}
