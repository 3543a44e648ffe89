package view

import (
	"strings"
	"testing"
)

func TestAdviceNamesNodesWithOldSettings(t *testing.T) {
	r := RegionStatus{Region: "us-east-1", Leader: "us-east-1/1", Nodes: []NodeStatus{
		{Name: "us-east-1/1", State: Running},
		{Name: "us-east-1/2", State: Running, Host: "b.example.com", OldSettings: true},
		{Name: "us-east-1/3", State: Running, Host: "c.example.com", OldRootKey: true},
	}}
	s := Status{SupervisorPID: 1, GatewayPID: 1, Regions: []RegionStatus{r}}
	for _, want := range []string{
		"problem: us-east-1/2: still has the cluster's old settings",
		"problem: us-east-1/3: its root key on c.example.com still has the old provider",
		"`remove` it, and get a new token from `invite`",
	} {
		if got := s.Text(); !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}
