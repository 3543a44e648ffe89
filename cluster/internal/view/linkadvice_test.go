package view

import (
	"strings"
	"testing"
)

func TestBlockedLeaderIsNotSaidToServe(t *testing.T) {
	s := Status{SupervisorPID: 1, GatewayPID: 2, Regions: []RegionStatus{{
		Region:        "us-east-1",
		Leader:        "us-east-1/1",
		WritesBlocked: true,
		Nodes: []NodeStatus{
			{Name: "us-east-1/1", State: Running},
			{Name: "us-east-1/2", State: Running},
			{Name: "us-east-1/3", State: Stopped},
		},
	}}}
	advice := s.Advice()
	if len(advice) != 2 {
		t.Fatalf("the advice is %+v, want one for the stopped node and one for the leader", advice)
	}
	if got, want := advice[0].Problem, "us-east-1 cannot accept writes"; !strings.Contains(got, want) {
		t.Errorf("the advice for the stopped node is %q, want it to contain %q", got, want)
	}
}
