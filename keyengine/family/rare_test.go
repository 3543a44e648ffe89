package family

import (
	"strings"
	"testing"
)

// These stories end well because of rules that random histories need too rarely to prove anything of them. TestMutants does
// each of these rules wrongly, and then the story must end badly.

// tell plays a story without a golden output.
func (s *stage) tell(story string) {
	for line := range strings.Lines(strings.TrimSpace(story)) {
		s.act(strings.Fields(line))
	}
}

// TestStaleConsent: a consent to an earlier hand-off does not count. Else the role would go to a disabled key, which halts.
func TestStaleConsent(t *testing.T) {
	if strings.Contains(play(t, `
		A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A update-primary B
		A -> B record
		B -> A status as stale
		wait 1h
		A tick
		A -> B record
		B disable
		A update-primary B
		deliver stale
		A -> B record
	`), "AlarmRaised") {
		t.Error("B halts")
	}
}

// TestReportOfAnEarlierMember: what a member reported that was declared lost does not count for the one that is made in its
// Region again. Else A would encrypt with m2 before that one has it.
func TestReportOfAnEarlierMember(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A replicate C
		A -> C record
		C finish
		C -> A status
		A rotate m2
		A -> B record
		B -> A status
		A fence B
		A replicate B
		A -> C record
		C -> A status`)
	if r := s.local("A").Shared; r.Pending != material("m2") {
		t.Errorf("A encrypts with %v", r.Current)
	}
}

// TestAnswerOfAnEarlierLife: the answer to a question of one life does not count in the next. Else a Region that is restored
// twice would go on without a rotation that it forgot twice.
func TestAnswerOfAnEarlierLife(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		save A`)
	reborn := func(life uint64, answer Hear) {
		Evolve("A", s.local("A"), FamilySuspended{Awaits: []string{"B"}})
		events, err := Decide(Env{Region: "A", Now: s.now, HandoffTimeout: hour, Life: life, Peers: []string{"B"}}, s.local("A"), answer)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range events {
			Evolve("A", s.local("A"), e)
		}
	}
	answer := Hear{From: "B", Life: 2, Version: s.local("B").Shared.Version, Held: s.local("B").Held}
	reborn(2, answer)
	if s.local("A").Suspended {
		t.Fatal("A does not go on although B was heard")
	}
	s.tell(`A -> B record
		B -> A status
		A rotate m2
		A -> B record
		B -> A status
		A -> B record`)
	if s.local("B").Shared.Current != material("m2") {
		t.Fatalf("B encrypts with %v", s.local("B").Shared.Current)
	}
	s.tell("restore A") // the third life begins with the same backup
	reborn(3, answer)
	if l := s.local("A"); !l.Suspended && !lists(l.Shared.Materials, material("m2")) {
		t.Error("A goes on without the material that B encrypts with")
	}
}

// TestWhoKnowsLess: a Region does not count as heard that has not met another in its new life. Else A would go on with what
// it remembers, while C encrypts with what A forgot.
func TestWhoKnowsLess(t *testing.T) {
	story, _, _ := strings.Cut(twoRestored, "B -> C question")
	s := newStage(t)
	s.tell(story)
	if !s.local("A").Suspended {
		t.Error("A goes on")
	}
}

// TestEarlyRelease: an orphan waits until the primary has what it holds. Else C would erase the last copy of what B, the
// primary, has forgotten. testdata/rebirth.txt tells it at length.
func TestEarlyRelease(t *testing.T) {
	s := newStage(t)
	s.tell(`B create m1
		B replicate A
		B -> A record
		A finish
		A -> B status
		B -> A record
		A -> B status
		save B
		B rotate m2
		B -> A record
		A -> B status
		B replicate C
		B -> C record as old
		B -> C record refuse
		C -> B status
		B -> A record
		restore B
		forget C
		reborn C
		deliver old
		A schedule-deletion 7
		wait 7d
		A tick
		A -> C record
		reborn B
		B -> A question
		B -> C question`)
	if !has(s.local("B").Held, material("m2")) {
		t.Error("what was in use is lost")
	}
}

// TestLastCopy: an orphan keeps its secrets until the family has them. Here A has lost its history, and B, which had ended, is
// restored with the only copy of their material.
func TestLastCopy(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		save B
		forget A
		reborn A
		B schedule-deletion 7
		wait 7d
		B -> A record as old
		B tick
		deliver old
		A -> B question
		A -> C question
		B -> A status
		restore B
		reborn B
		A -> B record
		B -> A question
		B -> C question
		B -> A status`)
	if !has(s.local("A").Held, material("m1")) {
		t.Error("the last copy is lost")
	}
}

// TestConsentHolds: a member that consented to take the role stays as it is, however long the answer travels. Else the role would
// go to a disabled key, which halts.
func TestConsentHolds(t *testing.T) {
	if strings.Contains(play(t, `
		A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A update-primary B
		A -> B record
		B -> A status as consent
		wait 1h
		B tick
		wait 1h
		B tick
		wait 1h
		B tick
		B disable
		deliver consent
		A -> B record
	`), "AlarmRaised") {
		t.Error("B halts")
	}
}

// TestSecondHand: while a primary searches, other members' secrets go to it alone. Else C would take in B's after A, the
// primary, has heard it, and A would go on without what C uses.
func TestSecondHand(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A replicate C
		A -> C record
		C finish
		C -> A status
		A -> B record
		B -> A status
		A -> C record
		C -> A status
		save A
		save C
		A rotate m2
		A -> B record
		B -> A status
		A -> C record
		C -> A status
		A -> B record
		B schedule-deletion 7
		restore A
		restore C
		reborn A
		reborn C
		A meets C
		C -> B question as gift
		A -> C question
		wait 7d
		B tick
		deliver gift
		A -> B question`)
	if !has(s.local("A").Held, material("m2")) && has(s.local("C").Held, material("m2")) {
		t.Error("A goes on without what C holds")
	}
}

// TestOtherTerms: an answer does not count whose sender follows another primary. Else C would take in A's secrets of A's term
// after B, the primary, has heard it. testdata/rebirth.txt tells it at length.
func TestOtherTerms(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A -> B record
		B -> A status
		save B
		A rotate m2
		A -> B record
		B -> A status
		A -> B record
		B -> A status
		A replicate C
		A -> C record bare
		A -> C record as sealed
		A -> B record
		B -> A status
		A update-primary B
		A -> B record
		B -> A status
		A -> B record
		B -> A record
		A -> B status
		A schedule-deletion 7
		restore B
		reborn B
		B -> C question
		wait 7d
		A tick
		deliver sealed
		B -> A question`)
	if !s.local("B").Suspended || !has(s.local("C").Held, material("m2")) {
		t.Fatal("B goes on without what C holds")
	}
	s.tell("B -> A question\nB -> C record\nB -> C question\nB -> C question")
	if b := s.local("B"); b.Suspended || !has(b.Held, material("m2")) {
		t.Errorf("B is suspended: %v, holds %v", b.Suspended, b.Held)
	}
}

// TestNobodyToAsk: a Region that is restored goes on in a generation of its own also where it has given up all others. B, which
// lives after all, has a record that A forgot: A would write another one under the same version.
func TestNobodyToAsk(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A replicate C
		A fence B
		A fence C
		save A
		A rotate m2
		A -> B record
		restore A
		reborn A
		A rotate m3
		B -> A status
		A -> B record
		B -> A status
		A -> B record
		B -> A status`)
	a, b := s.local("A"), s.local("B")
	if a.Shared.Version.Gen == 0 || a.Suspended {
		t.Errorf("A is at %v; suspended: %v", a.Shared.Version, a.Suspended)
	}
	if b.Shared.Version != a.Shared.Version || !has(b.Held, material("m3")) {
		t.Errorf("A is at %v with %v, B at %v with %v", a.Shared.Version, a.Held, b.Shared.Version, b.Held)
	}
}

// TestBornAfterTheEnd: a replica whose making arrives when its family is over ends, too. No member is left that could
// give it a material, and as the primary it would wait for one for ever.
func TestBornAfterTheEnd(t *testing.T) {
	s := newStage(t)
	s.tell(`A create m1
		A replicate B
		A -> B record
		B finish
		B -> A status
		A replicate C
		A -> C record bare as late
		B promote
		B schedule-deletion 7
		B fence A
		wait 7d
		B tick
		deliver late
		B -> C record`)
	if c := s.local("C"); c.State != Deleted {
		t.Errorf("C is %v", c.State)
	}
}

// TestRestoredBeforeItTookOver: B is restored to when it was not whole, and hears first that the family has ended. It has forgotten
// that it was promoted meanwhile. If it ended there, C would be a replica of a primary that is deleted.
func TestRestoredBeforeItTookOver(t *testing.T) {
	for name, more := range map[string]string{"it had": "B promote\nB replicate C\nB -> C record\nC finish\n", "it had not": ""} {
		s := newStage(t)
		s.tell(`A create m1
			A replicate B
			A -> B record bare
			save B
			A -> B record
			B finish
			A fence B
			A schedule-deletion 7
			` + more + `wait 7d
			A tick
			restore B
			reborn B
			A -> B record
			B -> C question
			B -> A question
			B -> C question`)
		b := s.local("B")
		if goesOn := IsPrimary("B", b) && has(b.Held, material("m1")); b.Suspended || goesOn != (more != "") || !goesOn && b.State != Deleted {
			t.Errorf("%s taken over: B is %v at %v with %v, and awaits %v", name, b.State, b.Shared.Version, b.Held, b.Awaits)
		}
	}
}
