package family

import (
	"errors"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// primaryIn returns Region A's state of a primary key in the given state, with an up-to-date
// replica in B.
func primaryIn(state State) *MemberState {
	first := Version{Epoch: 1}
	l := &MemberState{
		State: state, Complete: state != Creating, Inc: first, Held: []MaterialID{material("m1")},
		Record: Record{
			Version: Version{Epoch: 1, Seq: 2}, Account: "111122223333", KeyID: "mrk-1", Primary: "A", Writer: "A", Multi: true, Origin: "AWS_KMS",
			Members:   []Member{{Region: "A", Inc: first}, {Region: "B", Inc: Version{Epoch: 1, Seq: 1}}},
			Materials: []Material{{ID: material("m1"), Number: 1}}, Current: material("m1"),
		},
	}
	l.Statuses = []Status{{From: "B", Inc: Version{Epoch: 1, Seq: 1}, SV: 1, State: Enabled, Complete: true, Applied: l.Record.Version, Held: l.Held}}
	return l
}

func updating() *MemberState {
	l := primaryIn(Enabled)
	l.Updating = true
	l.Record.Handoff, l.Record.Attempt = &Handoff{To: "B", Attempt: 1}, 1
	return l
}

func orphaned() *MemberState {
	l := primaryIn(Deleted)
	l.Orphan = true
	return l
}

func halted() *MemberState {
	l := primaryIn(Enabled)
	l.Halted = "invariant violated"
	return l
}

// TestStates checks each client command against each key state of a primary.
func TestStates(t *testing.T) {
	states := []struct {
		name string
		l    *MemberState
	}{
		{"Enabled", primaryIn(Enabled)},
		{"Disabled", primaryIn(Disabled)},
		{"PendingDeletion", primaryIn(PendingDeletion)},
		{"PendingReplicaDeletion", primaryIn(PendingReplicaDeletion)},
		{"PendingImport", primaryIn(PendingImport)},
		{"Creating", primaryIn(Creating)},
		{"Updating", updating()},
		{"Deleted", primaryIn(Deleted)},
		{"None", nil},
		{"orphan", orphaned()},
		{"halted", halted()},
	}
	const done = Cause(0)
	for _, row := range []struct {
		command Command
		want    []Cause
	}{
		{Replicate{To: "C"}, []Cause{done, StateDisabled, StatePending, StatePending, StatePendingImport, StateCreating, StateUpdating, NotFound, NotFound, StateOrphan, StateHalted}},
		{UpdatePrimary{To: "B"}, []Cause{done, StateDisabled, StatePending, StatePending, StatePendingImport, StateCreating, done, NotFound, NotFound, StateOrphan, StateHalted}},
		{Rotate{Material: material("m2")}, []Cause{done, StateDisabled, StatePending, StatePending, StatePendingImport, StateCreating, StateUpdating, NotFound, NotFound, StateOrphan, StateHalted}},
		{SetRotation{Rotation{Enabled: true}}, []Cause{done, StateDisabled, StatePending, StatePending, StatePendingImport, StateCreating, done, NotFound, NotFound, StateOrphan, StateHalted}},
		{Enable{}, []Cause{done, done, StatePending, StatePending, StatePendingImport, StateCreating, StateUpdating, NotFound, NotFound, StateOrphan, StateHalted}},
		{Disable{}, []Cause{done, done, StatePending, StatePending, StatePendingImport, StateCreating, StateUpdating, NotFound, NotFound, StateOrphan, StateHalted}},
		{ScheduleDeletion{7}, []Cause{done, done, StatePending, StatePending, done, done, StateUpdating, NotFound, NotFound, StateOrphan, StateHalted}},
		{ImportMaterial{Import: Import{ID: material("m1")}}, []Cause{NotImportable, NotImportable, StatePending, StatePending, NotImportable, StateCreating, NotImportable, NotFound, NotFound, StateOrphan, StateHalted}},
		{DeleteMaterial{}, []Cause{NotImportable, NotImportable, NotImportable, NotImportable, NotImportable, StateCreating, StateUpdating, NotFound, NotFound, StateOrphan, StateHalted}},
		{CancelDeletion{}, []Cause{NotPendingDeletion, NotPendingDeletion, done, done, NotPendingDeletion, NotPendingDeletion, NotPendingDeletion, NotFound, NotFound, StateOrphan, StateHalted}},
	} {
		for i, state := range states {
			_, err := Decide(Env{Region: "A", HandoffTimeout: 1}, state.l, row.command)
			got := done
			var rejection *Rejection
			if errors.As(err, &rejection) {
				got = rejection.Cause
			}
			if got != row.want[i] {
				t.Errorf("%T in state %s: got %v, want %v", row.command, state.name, got, row.want[i])
			}
		}
	}
}

// TestDecideDoesNotModifyState runs commands that change each slice of a member's state and checks
// that the original is untouched.
func TestDecideDoesNotModifyState(t *testing.T) {
	received := ReceiveStatus{Status: Status{From: "B", Inc: Version{Epoch: 1, Seq: 1}, SV: 2, State: Deleted, Applied: Version{Epoch: 1, Seq: 2}, Held: []MaterialID{material("m3")}}, Materials: []MaterialID{material("m3")}}
	for _, c := range []Command{
		Replicate{To: "C"}, Replicate{To: "0"}, Rotate{Material: material("m2")}, FenceLost{Region: "B"}, received,
	} {
		l, same := primaryIn(Enabled), primaryIn(Enabled)
		l.Record.Materials = append(make([]Material, 0, 8), l.Record.Materials...) // spare capacity exposes in-place appends
		l.Record.Members = append(make([]Member, 0, 8), l.Record.Members...)
		l.Statuses = append(make([]Status, 0, 8), l.Statuses...)
		l.Held = append(make([]MaterialID, 0, 8), l.Held...)
		events, err := Decide(Env{Region: "A", HandoffTimeout: 1}, l, c)
		if err != nil || len(events) == 0 {
			t.Fatalf("Decide(%T) = %v, %v; want at least one event", c, events, err)
		}
		if !reflect.DeepEqual(l, same) || !spareCapacityIsZero(l) {
			t.Errorf("%T changed its argument", c)
		}
	}
}

// spareCapacityIsZero reports whether the unused capacity of s's slices is still zeroed.
func spareCapacityIsZero(s *MemberState) bool {
	for _, m := range s.Record.Materials[len(s.Record.Materials):cap(s.Record.Materials)] {
		if m != (Material{}) {
			return false
		}
	}
	for _, m := range s.Record.Members[len(s.Record.Members):cap(s.Record.Members)] {
		if m != (Member{}) {
			return false
		}
	}
	for _, id := range s.Held[len(s.Held):cap(s.Held)] {
		if !id.IsZero() {
			return false
		}
	}
	return true
}

// TestRotationMetadata checks the client-visible material metadata and schedule after an automatic
// rotation.
func TestRotationMetadata(t *testing.T) {
	l := primaryIn(Enabled)
	l.Record.Members = l.Record.Members[:1]
	l.Record.Rotation = Rotation{Enabled: true, PeriodDays: 90, NextAt: 5}
	events, err := Decide(Env{Region: "A", Now: 1000}, l, Rotate{Material: material("m2"), Type: Automatic})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		Evolve("A", l, e)
	}
	want := []Material{{ID: material("m1"), Number: 1}, {ID: material("m2"), Number: 2, CreatedAt: 1000, Type: Automatic, RotatedAt: 1000}}
	if diff := cmp.Diff(want, l.Record.Materials); diff != "" {
		t.Errorf("materials (-want +got):\n%s", diff)
	}
	if l.Record.Current != material("m2") {
		t.Errorf("current material = %v, want %v", l.Record.Current, material("m2"))
	}
	if !l.Record.Pending.IsZero() {
		t.Errorf("material %v is pending, want none", l.Record.Pending)
	}
	if l.Record.PendingAt != 0 {
		t.Errorf("PendingAt = %v, want 0", l.Record.PendingAt)
	}
	if next := 1000 + 90*day; l.Record.Rotation.NextAt != next {
		t.Errorf("next rotation at %d, want %d", l.Record.Rotation.NextAt, next)
	}
}
