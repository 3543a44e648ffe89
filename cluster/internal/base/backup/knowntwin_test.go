package backup

import "testing"

// A twin that was found in an earlier life says nothing about the key rings of this life, so a backup that
// continues it must count as a new divergence.
func TestTwinIsKnownOnlyWithinALife(t *testing.T) {
	theirs := &inventory{seq: 9}
	for life, want := range map[uint64]bool{1: false, 2: true} {
		foreign := seenBackup{position: position{Seq: 5}, Life: life, Foreign: true}
		check := twinCheck{life: 2, evidence: new(evidence)}
		check.record = record{Backups: map[string]seenBackup{"theirs": foreign}}
		if got := check.isKnownTwin(theirs); got != want {
			t.Errorf("a twin that was found in life %d is known in life 2: %t, want %t", life, got, want)
		}
	}
}
