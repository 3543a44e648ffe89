package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

func TestStatusIsMarkedAsLocalChange(t *testing.T) {
	for _, tt := range []struct {
		level             uint32
		region, operation string
		want              bool
	}{
		{keyengine.Level19, "eu-west-1", "DisableKey", true},
		{keyengine.Level19, "eu-west-1", "ScheduleKeyDeletion", true},
		{keyengine.Level19, "us-east-1", "EnableKeyRotation", false},
		{keyengine.Level19, "us-east-1", "RotateKeyOnDemand", false},
		{keyengine.Level18, "eu-west-1", "DisableKey", false}, // older nodes could not decode the mark
	} {
		w, us, eu, ref := replicated(t)
		keyengine.Evolve(us.rows, us.place, keyengine.LevelRaised{Level: tt.level})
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
			t.Errorf("level %d: after %s, LocalChange = %t, want %t", tt.level, tt.operation, got, tt.want)
		}
	}
}
