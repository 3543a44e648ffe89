package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

func TestNewLifeEndsAlarm(t *testing.T) {
	_, us, _, ref := replicated(t)
	forgotten := keyengine.Ref{Account: account, KeyID: "mrk-ffffffffffffffffffffffffffffffff"}
	var (
		alarm          = keyengine.FamilyEvent{Ref: ref, Event: family.AlarmRaised{Reason: "test"}}
		forgottenAlarm = keyengine.FamilyEvent{Ref: forgotten, Event: alarm.Event}
		upgrade        = keyengine.LevelRaised{Level: keyengine.Level18}
		newLife        = keyengine.LifeBegun{Life: 2, Alone: true}
		resumed        = keyengine.FamilyEvent{Ref: ref, Event: family.FamilyResumed{}}
	)
	for name, tc := range map[string]struct {
		log        []keyengine.Event
		wantHalted int
	}{
		"alarm":                   {[]keyengine.Event{upgrade, alarm, forgottenAlarm}, 2},
		"recovery":                {[]keyengine.Event{upgrade, alarm, forgottenAlarm, newLife}, 0},
		"old log":                 {[]keyengine.Event{alarm, forgottenAlarm, newLife}, 2},
		"upgrade":                 {[]keyengine.Event{alarm, forgottenAlarm, upgrade}, 2},
		"upgrade, then recovery":  {[]keyengine.Event{alarm, forgottenAlarm, upgrade, newLife}, 0},
		"recovery, then upgrade":  {[]keyengine.Event{alarm, forgottenAlarm, newLife, upgrade}, 0},
		"alarm in the later life": {[]keyengine.Event{newLife, resumed, alarm, upgrade}, 1},
		"violation persists":      {[]keyengine.Event{upgrade, alarm, newLife, resumed, alarm}, 1},
	} {
		state := new(rows.Memory)
		for _, e := range us.log {
			if _, raises := e.(keyengine.LevelRaised); !raises {
				keyengine.Evolve(state, us.place, e)
			}
		}
		for _, e := range tc.log {
			keyengine.Evolve(state, us.place, e)
		}

		if got := keyengine.NewView(state, us.place).HaltedKeys(); len(got) != tc.wantHalted {
			t.Errorf("%s: the halted keys are %v, want %d", name, got, tc.wantHalted)
		}
		if problems := keyengine.CheckIndexes(state, us.place); len(problems) > 0 {
			t.Errorf("%s: the indexes are inconsistent: %q", name, problems)
		}
	}
}
