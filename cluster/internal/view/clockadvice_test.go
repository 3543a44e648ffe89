package view

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestClockAdvice(t *testing.T) {
	const clocks = "a/1 shows noon, a/2 shows midnight"
	disputed := adminapi.ClockHealth{ClockConflict: clocks}
	for name, tc := range map[string]struct {
		leader, follower adminapi.ClockHealth
		about            string
		stops            bool
	}{
		"no agreement": {adminapi.ClockHealth{TimeConflict: clocks}, disputed, "a", true},
		"outvoted":     {disputed, adminapi.ClockHealth{ClockConflict: clocks, Outvoted: true}, "a/2", false},
		"a tie":        {disputed, adminapi.ClockHealth{ClockConflict: clocks, TimeConflict: clocks}, "a", false},
	} {
		s := Status{SupervisorPID: 1, GatewayPID: 2, Regions: []RegionStatus{{
			Region: "a",
			Leader: "a/1",
			Nodes: []NodeStatus{
				{Name: "a/1", State: Running, Clocks: tc.leader},
				{Name: "a/2", State: Running, Clocks: tc.follower},
			},
		}}}
		list := s.Advice()
		if len(list) != 1 {
			t.Fatalf("%s: got the advice %+v, want one", name, list)
		}
		if got := list[0].About; got != tc.about {
			t.Errorf("%s: the advice is about %s, want %s", name, got, tc.about)
		}
		if got := list[0].BlocksWrites; got != tc.stops {
			t.Errorf("%s: writes are stopped: %t, want %t", name, got, tc.stops)
		}
		if got := list[0].Problem; !strings.Contains(got, clocks) {
			t.Errorf("%s: %q does not name the clocks", name, got)
		}
	}
}
