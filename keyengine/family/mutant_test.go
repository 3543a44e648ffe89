package family

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/mutanttest"
)

// simulation names the randomized test in replication/check/sim. The other tests in the mutant table are
// scenarios in this package.
const simulation = "TestSeeds"

// mutants lists deliberate protocol bugs, each with the search of replication/check/modelcheck and
// the other test that must detect it. No search detects NoSalvage, because the invariant checker
// stops tracking key material once no Region holds it.
var mutants = []struct {
	name, search, test string
	edits              [][3]string // file name, original text, replacement
}{
	{"ActivateEarly", "pairs", simulation, [][3]string{ // rotation does not wait for members to hold the material
		{"rotation.go", "confirmed || d.allHold(r.Pending)", "confirmed || true"},
	}},
	{"NoVerCheck", "pairs", simulation, [][3]string{ // stale key records are accepted
		{"receive.go", "if !d.local.Record.Version.Less(r.Version) {", "if d.local.Record.Version == r.Version {"},
		{"receive.go", "	switch {\n	case r.Writer == self:", "	switch {\n	case !own.Less(r.Version):\n	case r.Writer == self:"},
	}},
	{"CreateBeforeMats", "pairs", simulation, [][3]string{ // a replica is enabled before its key material arrives
		{"evolve.go", "resetMember(s, Creating)", "resetMember(s, Enabled)"},
	}},
	{"LateRelinquish", "pairs", simulation, [][3]string{ // the old primary keeps writing until its offer is acknowledged
		{"decide.go", "s.Record.Primary == region\n}", "(s.Record.Primary == region || s.Updating && s.Record.Writer == region && s.Record.Version.Seq == 0)\n}"},
	}},
	{"NoFreeze", "pairs", simulation, [][3]string{ // the primary role is offered without the target's consent
		{"primary.go", "d.emit(HandoffBegun{Record: r, At: d.env.Now})", "d.emit(HandoffBegun{Record: r, At: d.env.Now})\n	d.relinquish()"},
	}},
	{"NoTombstone", "pairs", simulation, [][3]string{ // a replayed record resurrects a deleted replica
		{"receive.go", "!m.Gone && d.local.Inc.Less(m.Inc):", "!m.Gone && (d.local.Inc.Less(m.Inc) || !d.local.Live()):"},
	}},
	{"DenialForgotten", "denials", simulation, [][3]string{ // a later record creates a replica that its Region denied
		{"receive.go", "!m.Gone && d.local.Inc.Less(m.Inc):", "!m.Gone && (d.local.Inc.Less(m.Inc) || !d.local.Live() && d.local.Reason != \"\"):"},
	}},
	{"PendDelIsGone", "pairs", simulation, [][3]string{ // a replica that is pending deletion counts as deleted
		{"member.go", "m.Region != d.env.Region && !m.Gone }", "m.Region != d.env.Region && !m.Gone && (d.local.status(m.Region) == nil || d.local.status(m.Region).State != PendingDeletion) }"},
	}},
	{"UnfreezeAlone", "pairs", "TestHandoffConsentDoesNotExpire", [][3]string{ // a handoff target withdraws its consent after a timeout
		{"member.go", "	d.expire()\n", "	d.expire()\n	if d.local.Ready > 0 && d.env.Now/d.env.HandoffTimeout%3 == 0 {\n		d.emit(Thawed{})\n	}\n"},
	}},
	{"NoSalvage", "", "TestOrphanKeepsLastCopy", [][3]string{ // an orphan erases its key material without waiting for salvage
		{"receive.go", "listsAll(d.local.Record.Materials, d.local.Held)", "true"},
	}},
	{"NoReturn", "operator", simulation, [][3]string{ // a fenced member is deleted instead of rejoining
		{"rejoin.go", " && !m.Fenced && !m.Inc.Less(d.local.Inc)", ""},
	}},
	{"NoReadmission", "operator", simulation, [][3]string{ // the primary never readmits a fenced member
		{"rejoin.go", "return s.State != Deleted && ", "return false && "},
	}},
	{"NoSuspension", "restore-from-backup", simulation, [][3]string{ // a restored Region resumes without waiting for responses
		{"recovery.go", "allResponded := len(s.Awaits) == 0", "allResponded := true"},
	}},
	{"SameEpoch", "restore-from-backup", simulation, [][3]string{ // a restored primary resumes without a new generation
		{"recovery.go", "r.Version = d.nextGeneration(d.local.Record.Version)", ""},
	}},
	{"ReuseStatusVersions", "restore-from-backup", simulation, [][3]string{ // a restored member reuses status versions
		{"recovery.go", "if d.env.Life <= 1 {", "if true {"},
	}},
	{"RotateUnheld", "imported", simulation, [][3]string{ // imported material becomes current before every member has it
		{"rotation.go", "case !d.allHold(id):", "case false:"},
	}},
	{"ConfirmReplacement", "slow-rotation", "TestRotationChecksReplacement", [][3]string{ // replacement material inherits the members' reports
		{"imported.go", "		r.Confirmed = false\n", ""},
	}},
	{"KeepUnlisted", "imported", simulation, [][3]string{ // a member keeps imported material that the record dropped
		{"imported.go", "	d.eraseUnlisted()\n	d.awaitImportIfUnusable(wasUsable)", "	d.awaitImportIfUnusable(wasUsable)"},
	}},
	{"StayEnabled", "imported", simulation, [][3]string{ // a key stays Enabled after its imported material is erased
		{"imported.go", "if wasUsable && inService", "if false && inService"},
	}},
	{"NoAttemptCheck", "triples", "TestStaleHandoffConsentIsIgnored", [][3]string{ // consent to an earlier handoff attempt is accepted
		{"primary.go", "ready := s.Ready == h.Attempt", "ready := s.Ready > 0"},
	}},
	{"NoIncCheck", "recreated-replica", "TestRotationIgnoresEarlierIncarnation", [][3]string{ // a status from an earlier incarnation unblocks rotation
		{"primary.go", "s.Inc != m.Inc || !d.local.Record.Reports(s, id)", "!d.local.Record.Reports(s, id)"},
	}},
	{"StaleResponse", "restore-from-backup", "TestResponseFromEarlierLifeIsIgnored", [][3]string{ // a response to an earlier recovery's query is accepted
		{"recovery.go", "c.Life != d.env.Life || ", ""},
	}},
	{"MissedRecovery", "two-restores", "TestResponderMustKnowAllRecoveries", [][3]string{ // a response counts although its sender missed another recovery
		{"recovery.go", "if d.local.Recoveries == d.knownRecoveries() {", "if true {"},
		{"recovery.go", "lifeOf(d.env.Lives, p) {\n			return false", "lifeOf(d.env.Lives, p) {\n			return true"},
	}},
	{"EarlyRelease", "restore-without-backup", "TestOrphanWaitsForRecoveringPrimary", [][3]string{ // a restored orphan erases material that the primary also lost
		{"receive.go", "if d.local.Suspended && !d.local.Record.External() {", "if false {"},
		{"recovery.go", "if d.local.Orphan && d.primaryLostData(c) {", "if false {"},
	}},
	{"AnySender", "last-copy", "TestRecoveryBlocksReplicaToReplicaTransfer", [][3]string{ // key material is accepted from any member and any term
		{"receive.go", "if r.Version.sameTerm(own.Version) && (", "if true || ("},
	}},
	{"OtherTerms", "missed-handoff", "TestResponseFromOtherTermIsIgnored", [][3]string{ // a response counts although its sender follows another primary
		{"recovery.go", "if !d.local.Record.Version.sameTerm(r.Version) {", "if false {"},
		{"recovery.go", " || Outdated(&d.local, c.From, c.Version)", ""},
	}},
}

// TestMutants checks that each deliberate bug is detected by both of its tests, and prints how.
func TestMutants(t *testing.T) {
	const modelcheck, sim = "../../replication/check/modelcheck", "../../replication/check/sim"
	edits := map[string][][3]string{}
	for _, m := range mutants {
		edits[m.name] = m.edits
	}
	suite := mutanttest.Build(t, edits, ".", modelcheck, sim)
	violation, failure := regexp.MustCompile(`violation of \w+`), regexp.MustCompile(`seed \d+, |rules_test.go:`)
	var table strings.Builder
	fmt.Fprintf(&table, "%-20s %-62s %s\n", "mutant", "exhaustive search", "also killed by")
	exhaustive := 0
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			bySearch, byTest := "survives", "survives"
			if m.search != "" {
				pattern := "^Test(TwoRegions|Exhaustive)$/^" + m.search
				if found := suite.Kills(t, m.name, modelcheck, pattern, violation, "MERIDIAN_TEST_SIZE=long"); found != "" {
					bySearch = m.search + ": " + found
					exhaustive++
				}
			}
			if m.test != simulation {
				if suite.Kills(t, m.name, ".", "^"+m.test+"$", failure) != "" {
					byTest = m.test
				}
			} else if found := suite.Kills(t, m.name, sim, "^TestSeeds$", failure, "MERIDIAN_TEST_SIZE=5000"); found != "" {
				byTest = "random simulation, " + strings.TrimSuffix(found, ", ")
			}
			fmt.Fprintf(&table, "%-20s %-62s %s\n", m.name, bySearch, byTest)
		})
	}
	t.Logf("the exhaustive search kills %d of %d mutants:\n%s", exhaustive, len(mutants), table.String())
}
