package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

func TestStatusIsMarkedAsLocalChange(t *testing.T) {
	for _, tt := range []struct {
		region, operation string
		want              bool
	}{
		{"eu-west-1", "DisableKey", true},
		{"eu-west-1", "ScheduleKeyDeletion", true},
		{"us-east-1", "EnableKeyRotation", false},
		{"us-east-1", "RotateKeyOnDemand", false},
	} {
		w, us, eu, ref := replicated(t)
		w.must(t, tt.region, tt.operation, `{"KeyId":"$k1"}`)
		if _, err := w.sendRecord(us, eu, ref, true); err != nil {
			t.Fatal(err)
		}
		events, err := w.sendStatus(eu, us, ref)
		if err != nil {
			t.Fatal(err)
		}
		got := events[0].(keyengine.FamilyEvent).Event.(family.StatusReceived).LocalChange
		if got != tt.want {
			t.Errorf("after %s, LocalChange = %t, want %t", tt.operation, got, tt.want)
		}
	}
}
