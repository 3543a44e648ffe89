package userkeys

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/control"
)

func TestLossesWithin(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(d time.Duration) string { return control.Time(now.Add(d).UnixMilli()) }
	waiting := control.OwnState{Role: "PRIMARY", State: "PendingReplicaDeletion", WindowDays: 7}
	slowly := control.OwnState{Role: "PRIMARY", State: "PendingReplicaDeletion", WindowDays: 8}
	for name, tc := range map[string]struct {
		members []control.OwnState
		want    int
	}{
		"enabled":             {[]control.OwnState{{State: "Enabled"}}, 0},
		"deletion at the end": {[]control.OwnState{{DeletionAt: in(7 * day)}}, 1},
		"later deletion":      {[]control.OwnState{{DeletionAt: in(7*day + time.Second)}}, 0},
		"past deletion":       {[]control.OwnState{{DeletionAt: in(-day)}}, 0},
		"expiry":              {[]control.OwnState{{Imports: []control.Imported{{}, {ValidTo: in(day)}}}}, 1},
		"later expiry":        {[]control.OwnState{{Imports: []control.Imported{{ValidTo: in(8 * day)}}}}, 0},
		"live replica":        {[]control.OwnState{waiting, {Role: "REPLICA", State: "Enabled"}}, 0},
		"replica is gone":     {[]control.OwnState{waiting, {Role: "REPLICA", State: "Deleted"}}, 1},
		"longer window":       {[]control.OwnState{slowly}, 0},
	} {
		var keys []control.KeyState
		for _, own := range tc.members {
			keys = append(keys, control.KeyState{KeyID: "k", Own: &own})
		}
		if got := lossesWithin(keys, now, 7*day); len(got) != tc.want {
			t.Errorf("%s: got the losses %q, want %d", name, got, tc.want)
		}
	}
}
