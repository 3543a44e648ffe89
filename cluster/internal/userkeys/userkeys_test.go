package userkeys

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestLossesWithin(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(d time.Duration) string { return adminapi.Time(now.Add(d).UnixMilli()) }
	waiting := adminapi.OwnState{Role: "PRIMARY", State: "PendingReplicaDeletion", WindowDays: 7}
	slowly := adminapi.OwnState{Role: "PRIMARY", State: "PendingReplicaDeletion", WindowDays: 8}
	for name, tc := range map[string]struct {
		members []adminapi.OwnState
		want    int
	}{
		"enabled":             {[]adminapi.OwnState{{State: "Enabled"}}, 0},
		"deletion at the end": {[]adminapi.OwnState{{DeletionAt: in(7 * day)}}, 1},
		"later deletion":      {[]adminapi.OwnState{{DeletionAt: in(7*day + time.Second)}}, 0},
		"past deletion":       {[]adminapi.OwnState{{DeletionAt: in(-day)}}, 0},
		"expiry":              {[]adminapi.OwnState{{Imports: []adminapi.Imported{{}, {ValidTo: in(day)}}}}, 1},
		"later expiry":        {[]adminapi.OwnState{{Imports: []adminapi.Imported{{ValidTo: in(8 * day)}}}}, 0},
		"live replica":        {[]adminapi.OwnState{waiting, {Role: "REPLICA", State: "Enabled"}}, 0},
		"replica is gone":     {[]adminapi.OwnState{waiting, {Role: "REPLICA", State: "Deleted"}}, 1},
		"longer window":       {[]adminapi.OwnState{slowly}, 0},
	} {
		var keys []adminapi.KeyState
		for _, own := range tc.members {
			keys = append(keys, adminapi.KeyState{KeyID: "k", Own: &own})
		}
		if got := lossesWithin(keys, now, 7*day); len(got) != tc.want {
			t.Errorf("%s: got the losses %q, want %d", name, got, tc.want)
		}
	}
}
