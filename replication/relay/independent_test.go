package relay

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/family"
)

func TestIsIndependent(t *testing.T) {
	first, later := family.Version{Epoch: 1}, family.Version{Epoch: 1, Seq: 5}
	original := func(region string) family.Member { return family.Member{Region: region, Inc: first} }
	replica := func(region string) family.Member { return family.Member{Region: region, Inc: later} }
	record := func(spec string, members ...family.Member) family.Record {
		return family.Record{Version: later, Spec: spec, Members: members}
	}
	for name, tc := range map[string]struct {
		record                family.Record
		wantLive, wantDeleted bool
	}{
		"replicated":                   {record("HMAC_256", replica("east"), original("west")), false, false},
		"replicated back":              {record("HMAC_256", replica("east"), replica("west")), false, false},
		"merged by an earlier release": {record("HMAC_256", original("east"), original("west")), false, false},
		"created again after a loss":   {record("HMAC_512", original("west")), true, false},
		"another creator":              {record("HMAC_256", original("east"), replica("west")), true, false},
		"no Region in common":          {record("HMAC_256", replica("east"), replica("south")), true, true},
	} {
		for state, want := range map[family.State]bool{family.Enabled: tc.wantLive, family.Deleted: tc.wantDeleted} {
			local := &family.MemberState{State: state, Record: record("HMAC_256", original("west"))}
			local.Record.Version = first
			if got := isIndependent(local, &tc.record); got != want {
				t.Errorf("%s, %v: got %t, want %t", name, state, got, want)
			}
		}
	}
}
