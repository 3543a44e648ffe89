package family

import (
	"fmt"
	"slices"
	"testing"
)

// shreddedFixture is a key with the primary A and the replicas B and C, whose material m2 was shredded in A after
// its backup. Key states hold only IDs, so the fixture tracks the bytes as package replication does.
type shreddedFixture struct {
	*fixture
	stores map[string]bool // the Region stores the bytes of m2
}

// newShreddedFixture restores A and B. B holds the ID of m2 without its bytes, or else lacks even the ID.
func newShreddedFixture(t *testing.T, holdsID bool) *shreddedFixture {
	s := &shreddedFixture{fixture: newFixture(t), stores: map[string]bool{"C": true}}
	s.run(replicatedToB + `A replicate C
		A -> C record
		C finish
		C -> A status
		A -> B record
		save B
		A rotate m2
		A -> B record
		A -> C record
		B -> A status
		C -> A status
		A -> C record`)
	if !holdsID {
		s.run("restore B")
	}
	s.run(`reborn A
		reborn B
		A meets B
		A meets C
		B meets C`)
	return s
}

// query sends a recovery query, if one is due. Unless delivers is set, the response brings no key material, as
// when the peer has no sealing key for the requester yet.
func (s *shreddedFixture) query(from, to string, delivers bool) {
	m2 := material("m2")
	requester, peer := s.local(from), s.local(to)
	if !slices.Contains(requester.Awaits, to) {
		return
	}
	response := Hear{From: to, Life: s.life(from), Lives: s.env(to).Lives, Version: peer.Record.Version}
	response.Missing = MissingMaterials(peer)
	var carried []MaterialID
	if has(peer.Held, m2) && !s.stores[from] {
		response.Held = []MaterialID{m2}
		switch {
		case !s.stores[to]:
			response.Missing = response.Held
		case delivers:
			carried = response.Held
		default:
			response.Undelivered = response.Held
		}
	}
	s.apply(from, ReceiveRecord{From: to, Record: peer.Record, Certificates: peer.Certificates, Materials: carried})
	s.apply(from, response)
	if len(carried) > 0 && has(requester.Held, m2) {
		s.stores[from] = true
	}
}

// finishRecovery runs all queries until none can be left. A primary that has resumed sends its record.
func (s *shreddedFixture) finishRecovery() {
	for range 3 {
		s.query("B", "C", true)
		s.query("B", "A", true)
		s.query("A", "B", true)
		s.query("A", "C", true)
		if !s.local("A").Suspended {
			s.run("A -> B record bare\nA -> C record")
		}
	}
}

// TestRecoveryWaitsForOfferedMaterial tries every order of the first three responses. C always offers the bytes.
func TestRecoveryWaitsForOfferedMaterial(t *testing.T) {
	type response struct {
		requester, peer string
		delivers        bool
	}
	responses := []response{
		{"B", "A", true},
		{"B", "A", false},
		{"B", "C", true},
		{"B", "C", false},
		{"A", "B", true},
		{"A", "C", true},
		{"A", "C", false},
	}
	var explore func(t *testing.T, holdsID bool, order []response)
	explore = func(t *testing.T, holdsID bool, order []response) {
		if len(order) < 3 {
			for _, next := range responses {
				explore(t, holdsID, append(slices.Clip(order), next))
			}
			return
		}
		s := newShreddedFixture(t, holdsID)
		for _, r := range order {
			s.query(r.requester, r.peer, r.delivers)
		}
		s.finishRecovery()
		for _, region := range []string{"A", "B"} {
			if s.local(region).Suspended {
				t.Fatalf("after %v, %s never resumes", order, region)
			}
			if !s.stores[region] {
				t.Fatalf("after %v, %s has resumed without the bytes that C offered", order, region)
			}
		}
	}
	for _, holdsID := range []bool{true, false} {
		t.Run(fmt.Sprintf("holdsID=%t", holdsID), func(t *testing.T) { explore(t, holdsID, nil) })
	}
}

// A primary that was once restored appears to be recovering for as long as its key is in the first generation, so a
// replica cannot wait for the end of that.
func TestReplicaCopiesBareIDFromPrimaryThatAppearsToRecover(t *testing.T) {
	s := newShreddedFixture(t, false)
	s.stores["C"] = false
	for range 2 {
		s.query("B", "C", true)
		s.query("B", "A", true)
	}
	if b := s.local("B"); b.Suspended {
		t.Errorf("B waits for material that no Region has: %s", s.show("B"))
	}
}

// B cannot admit C's material while A recovers, so waiting for it would leave no way to replace A.
func TestReplicaIsPromotableWhileLostPrimaryRecovers(t *testing.T) {
	s := newShreddedFixture(t, false)
	s.query("B", "C", true)
	s.run("B fence A\nB promote")
	if !IsPrimary("B", s.local("B")) {
		t.Errorf("B is not the primary:\n%s", &s.out)
	}
}
