package changemark

import "testing"

func TestFollowerReloadsOncePerChange(t *testing.T) {
	dir := t.TempDir()
	if err := Touch(dir); err != nil {
		t.Fatalf("without a mark: %v", err)
	}
	mark, err := Map(dir)
	if err != nil {
		t.Fatal(err)
	}
	reloads := 0
	follower := Follow(mark, func() { reloads++ })
	for changes := range 3 {
		follower.CatchUp()
		follower.CatchUp()
		if want := changes + 1; reloads != want {
			t.Fatalf("%d reloads after %d changes, want %d", reloads, changes, want)
		}
		if err := Touch(dir); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNilFollowerDoesNotPanic(*testing.T) {
	var follower *Follower
	follower.CatchUp()
}
