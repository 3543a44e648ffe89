package lease

import (
	"regexp"
	"testing"

	"github.com/meridian-kms/meridian/internal/mutanttest"
)

// search is the name of the randomized fault simulation test.
const search = "TestSearch"

// mutants lists deliberate protocol bugs and the test that must detect each.
var mutants = []struct {
	name, test string
	edits      [][3]string // file, original text, replacement
}{
	{"AnnouncedFirst", search, [][3]string{ // a read loads the announcement before the lease expiry
		{"holder.go", "	until := h.until.Load()", "	seq = h.known.Load()\n	until := h.until.Load()"},
		{"holder.go", "int64(clock()) >= until", "int64(clock()) >= max(until, h.until.Load())"},
		{"holder.go", "return h.known.Load(), true", "return seq, true"},
	}},
	{"FromArrival", search, [][3]string{ // the lease is measured from the grant's arrival
		{"holder.go", "int64(m.Sent+m.Left)", "int64(now+m.Left)"},
	}},
	{"Skipped", search, [][3]string{ // a missed announcement goes undetected
		{"holder.go", "m.Change.All || m.Seq > known+1", "m.Change.All"},
	}},
	{"NeverHeard", search, [][3]string{ // a restarted node claims no recent leader contact
		{"holder.go", "&Lessee{lastContact: now, priorTermContact: now}", "&Lessee{lastContact: now - 2*Length, priorTermContact: now - 2*Length}"},
	}},
	{"NoMajority", search, [][3]string{ // leases are granted without a majority
		{"lessor.go", "confirmed[(len(confirmed)-1)/2]", "confirmed[len(confirmed)-1]"},
	}},
	{"Hasty", search, [][3]string{ // a new leader does not wait for earlier leases
		{"lessor.go", "case l.priorEnded:", "case l != nil:"},
	}},
	{"HeardByOne", search, [][3]string{ // a new leader relies on one voter instead of a majority
		{"lessor.go", "contacts[len(contacts)/2]", "contacts[0]"},
	}},
	{"EndedEarly", "TestLastMissingMemberIsSkipped", [][3]string{ // a dead member is skipped before all others have joined
		{"lessor.go", "len(absent) == 1", "len(absent) >= 1"},
	}},
	{"Untold", search, [][3]string{ // a record is appended before all holders acknowledge it
		{"lessor.go", "wait = max(wait, n.unackedExpiry-now)", "wait = max(wait, 0*n.unackedExpiry)"},
	}},
	{"Forgotten", search, [][3]string{ // a renewal counts as acknowledging the announcement
		{"lessor.go", "m.Known == l.seq", "m.Known == l.seq || m.Sent > 0"},
	}},
	{"RemovedEarly", "TestLeaveWaitsForExpiry", [][3]string{ // a member is removed while it holds a lease
		{"lessor.go", "n.leaving = true\n	return max(0, n.expiry-now)", "n.leaving = true\n	return 0"},
	}},
	{"OldStream", "TestOldStreamIsIgnored", [][3]string{ // a delayed message on an old stream is accepted
		{"lessor.go", " || s.opened < n.stream", ""},
		{"lessor.go", "s.opened > n.stream", "s.opened != n.stream"},
	}},
	{"Unproven", "TestNewStreamRequiresAck", [][3]string{ // a stream takes effect before it is acknowledged
		{"lessor.go", "m.Echo < s.opened || ", ""},
	}},
	{"GoneBefore", "TestStaleGoneKeepsNewLease", [][3]string{ // a stale report of a dead process revokes a newer lease
		{"lessor.go", "n.stream == s.opened {\n		n.expiry", "n != nil {\n		n.expiry"},
	}},
	{"SlowRevoked", "TestWriteWaitsForLastLeaseOfSlowNode", [][3]string{ // a write ignores a slow node's last lease
		{"lessor.go", "n.unackedExpiry = n.expiry\n", "if !n.pace.slow() {\nn.unackedExpiry = n.expiry\n}\n"},
	}},
	{"Strangers", "TestNonMemberGetsNoLease", [][3]string{ // non-members are granted leases
		{"lessor.go", "!isMember || ", "!isMember && false || "},
	}},
}

// TestMutants checks that the tests detect each deliberately introduced protocol bug.
func TestMutants(t *testing.T) {
	found := regexp.MustCompile(`(seed|lessor_test.go:|pace_test.go:)\W*\d+: .*`)
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			mutanttest.Finds(t, m.test, m.edits, found, "MERIDIAN_TEST_SIZE=2000")
		})
	}
}
