package family

import (
	"errors"
	"testing"
)

// The target of an announced handoff reports itself as the primary. The old primary still writes the key record,
// though, so a write by the target would fork it.
func TestFrozenTargetDoesNotWriteKeyRecord(t *testing.T) {
	for origin, commands := range map[string][]Command{
		OriginAWS: {
			SetRotation{Rotation: Rotation{Enabled: true, PeriodDays: 90}},
			Rotate{Material: MaterialID{2}, Type: OnDemand},
			Replicate{To: "C"},
			UpdatePrimary{To: "A"},
		},
		OriginExternal: {ImportMaterial{Import: Import{ID: MaterialID{2}}, New: true}},
	} {
		frozen := &MemberState{State: Enabled, Updating: true, Complete: true, Record: Record{
			Multi:   true,
			Origin:  origin,
			Primary: "A",
			Members: []Member{{Region: "A"}, {Region: "B"}},
			Handoff: &Handoff{To: "B", Attempt: 1, Announced: true},
		}}
		for _, c := range commands {
			events, err := Decide(Env{Region: "B"}, frozen, c)
			if rejection, ok := errors.AsType[*Rejection](err); !ok || rejection.Cause != StateUpdating {
				t.Errorf("%T: got the events %v and the error %v, want StateUpdating", c, events, err)
			}
		}
	}
}
