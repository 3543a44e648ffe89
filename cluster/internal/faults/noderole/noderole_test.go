package noderole_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
)

func TestResolve(t *testing.T) {
	for _, c := range []struct{ target, leader, nodes, replicas, down, want, wantErr string }{
		{target: "r/leader", leader: "r/2", nodes: "r/1 r/2 r/3", want: "r/2"},
		{target: "r/follower", leader: "r/1", nodes: "r/1 r/2 r/3", want: "r/2"},
		{target: "r/follower", leader: "r/2", nodes: "r/1 r/2 r/3", down: "r/1", want: "r/3"},
		{target: "r/follower", leader: "r/1", nodes: "r/1 r/2", down: "r/2", wantErr: "only running voter"},
		{target: "r/follower", leader: "r/1", nodes: "r/1", wantErr: "only one node"},
		{target: "r/follower", nodes: "r/1 r/2 r/3", wantErr: "no leader"},
		{target: "r/majority", leader: "r/1", nodes: "r/1", want: "r/1"},
		{target: "r/majority", leader: "r/3", nodes: "r/1 r/2 r/3", down: "r/1", want: "r/3 r/1"},
		{target: "r/majority", leader: "r/2", nodes: "r/1 r/2 r/3 r/4", want: "r/2 r/1 r/3"},
		{target: "r/majority", leader: "r/1", nodes: "r/1 r/2 r/3 r/4", replicas: "r/4", want: "r/1 r/2"},
		{target: "r/majority", leader: "r/4", nodes: "r/1 r/2 r/3 r/4 r/5", replicas: "r/1 r/2", want: "r/4 r/3"},
		{target: "r/majority", leader: "r/1", nodes: "r/1 r/2", replicas: "r/2", want: "r/1"},
	} {
		got, err := noderole.Resolve(t.Context(), c.target, noderole.Facts{
			Leader:         c.leader,
			Nodes:          strings.Fields(c.nodes),
			ReadReplicas:   strings.Fields(c.replicas),
			IsRunningVoter: func(node string) bool { return node != c.down },
		})
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
		if c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr)) {
			t.Errorf("%+v: got the error %v", c, err)
		}
	}
}

func TestTraceEndsWithTheLatestNode(t *testing.T) {
	ctx, trace := noderole.WithTrace(t.Context())
	for _, node := range []string{"r/1", "r/2", "r/2", "r/1"} {
		noderole.Record(ctx, "r/leader", node)
	}
	noderole.Record(ctx, "r/3", "r/3")
	if diff := cmp.Diff(map[string][]string{"r/leader": {"r/2", "r/1"}}, trace.Nodes()); diff != "" {
		t.Error(diff)
	}
}
