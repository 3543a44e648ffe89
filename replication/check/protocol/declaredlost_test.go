package protocol_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// A recovery that gives up on the real primary makes a second one. Only an operator's fence in the same life excuses that.
func TestOnlyAFenceExcusesASecondPrimary(t *testing.T) {
	giveUp := family.PeerHeard{Region: "B", Lost: true}
	for name, tc := range map[string]struct {
		operation string // that gives up; empty if the backup says so
		allowed   bool
	}{
		"a fence":                    {"FenceLost", true},
		"a timeout":                  {operation: "Tick"},
		"a fence of an earlier life": {},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t)
			s.createReplicated()
			backup := *s.locals["A"]
			s.do("A", family.UpdatePrimary{To: "B"})
			s.sync()

			events := []family.Event{giveUp}
			if tc.operation == "" {
				backup.Lost, events = []string{"B"}, nil
			}
			s.checker.Restored("A", &backup, []string{"A", "B"}, true)
			findings := s.checker.Decided("A", tc.operation, events)

			r := backup.Record
			r.Version = family.Version{Gen: 1<<16 | 2, GenBy: "A", Epoch: 2, Seq: 1}
			findings = append(findings, s.checker.Decided("A", "Tick", []family.Event{family.PrimaryResumed{Record: r}})...)
			if tc.allowed != (len(findings) == 0) {
				t.Errorf("findings = %v", findings)
			}
		})
	}
}

func TestOnlyAnOperatorForcesAPromotion(t *testing.T) {
	for operation, allowed := range map[string]bool{"ForcePromote": true, "Tick": false} {
		s := newFixture(t)
		s.createReplicated()
		events, err := family.Decide(family.Env{Region: "B"}, s.locals["B"], family.ForcePromote{})
		if err != nil {
			t.Fatal(err)
		}
		if findings := s.checker.Decided("B", operation, events); allowed != (len(findings) == 0) {
			t.Errorf("a promotion by %s: findings = %v, want it allowed: %t", operation, findings, allowed)
		}
	}
}

// Release 1.11.0 logged this event when the primary reported that a restored replica had been disabled.
func TestReplicationDisablesOnlyARecoveringReplica(t *testing.T) {
	for _, recovering := range []bool{true, false} {
		s := newFixture(t)
		s.createReplicated()
		if recovering {
			s.checker.Restored("B", s.locals["B"], []string{"A", "B"}, true)
		}
		events := []family.Event{family.KeyDisabled{}, family.StatusAdvanced{SV: 1<<32 + 1}}
		if findings := s.checker.Decided("B", "ReceiveRecord", events); recovering != (len(findings) == 0) {
			t.Errorf("recovering: %t: findings = %v", recovering, findings)
		}
	}
}
