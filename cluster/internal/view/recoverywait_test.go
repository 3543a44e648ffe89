package view

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
)

func TestRecoveryWaitAdvice(t *testing.T) {
	type wait = keyengine.RecoveryWait
	for name, tc := range map[string]struct {
		wait *wait
		want []string // next step, and then the fallback
	}{
		"no recovery":            {nil, nil},
		"a stopped Region":       {&wait{Awaited: []string{"down", "up"}}, []string{"", "fence down --lost --accept-data-loss"}},
		"a partitioned Region":   {&wait{Awaited: []string{"cut"}}, []string{"", "fence cut --lost --accept-data-loss --force"}},
		"an omitted Region":      {&wait{Awaited: []string{"omitted"}}, []string{"fence omitted --lost", ""}},
		"stopped after response": {&wait{Awaited: []string{"up"}, Lost: []string{"cut"}}, []string{"", "fence down --lost --accept-data-loss"}},
		"fenced already":         {&wait{Awaited: []string{"up"}, Lost: []string{"cut", "down"}}, nil},
	} {
		s := Status{
			Regions: []RegionStatus{
				{Region: "restored", Leader: "restored/1", RecoveryWait: tc.wait},
				{Region: "up", Leader: "up/1"},
				{Region: "cut", Leader: "cut/1", Nodes: []NodeStatus{{State: Running}}},
				{Region: "down", Nodes: []NodeStatus{{State: Stopped}}},
			},
			PendingLinks: Lags{{From: "restored", To: "cut", StaysDown: true}},
		}
		var got []string
		for _, a := range s.recoveryWaitAdvice(&s.Regions[0]) {
			got = append(got, a.Next, a.Else)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got the steps %q, want %q", name, got, tc.want)
		}
	}
}
