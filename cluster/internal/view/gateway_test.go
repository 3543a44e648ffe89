package view

import (
	"strings"
	"testing"
)

func TestGatewayAdvice(t *testing.T) {
	const supervisor, ownProcess = 1, 2
	for _, tt := range []struct {
		status Status
		nodes  string
		want   string
	}{
		{Status{GatewayPID: ownProcess, SuspendedPIDs: []int{2, 1}}, "ppp", "kill -CONT 2 1; meridian resume east"},
		{Status{SuspendedPIDs: []int{1}}, "l", "kill -CONT 1; meridian up --detach"},
		{Status{GatewayPID: ownProcess, GatewayHung: true}, "l", "kill -KILL 2"},
		{Status{GatewayPID: supervisor, SuspendedPIDs: []int{1}, InMemory: true}, "p", "kill -CONT 1"},
		{Status{GatewayPID: supervisor, GatewayHung: true}, "r", "meridian down"},
		{Status{GatewayPID: supervisor, GatewayHung: true, InMemory: true}, "r", ""},
	} {
		s := tt.status
		s.SupervisorPID = supervisor
		s.Regions = []RegionStatus{regionOf("east", tt.nodes)}
		if got := strings.Join(s.RepairCommands(), "; "); got != tt.want {
			t.Errorf("the next steps are %q, want %q", got, tt.want)
		}
		if !strings.Contains(s.Text(), "\nproblem: ") {
			t.Errorf("status shows no problem:\n%s", s.Text())
		}
	}
}
