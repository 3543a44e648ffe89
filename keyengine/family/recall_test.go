package family

import "testing"

func TestDisabledSVReportsOnlyUnusableReplicas(t *testing.T) {
	const replica, reported = "eu-west-1", 5
	for state, want := range map[State]uint64{Enabled: 0, Disabled: reported, PendingDeletion: reported} {
		var primary MemberState
		primary.Shared.Members = []Member{{Region: replica}}
		primary.View = []Status{{From: replica, SV: reported, State: state}}
		if got := DisabledSV(&primary, replica, 2); got != want {
			t.Errorf("DisabledSV of a replica that was %v = %d, want %d", state, got, want)
		}
	}
}

// A key that is Updating is frozen, so a recovery may not disable it.
func TestForgotDisablingSparesUpdatingKey(t *testing.T) {
	for _, updating := range []bool{false, true} {
		replica := MemberState{State: Enabled, Suspended: true, Updating: updating}
		if got := ForgotDisabling(&replica, &ReceiveRecord{DisabledSV: 1}); got == updating {
			t.Errorf("ForgotDisabling with Updating %t = %t, want %t", updating, got, !updating)
		}
	}
}
