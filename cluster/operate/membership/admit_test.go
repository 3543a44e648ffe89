package membership

import (
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestStageOf(t *testing.T) {
	voter, nonvoting := adminapi.Member{ID: "it", Voter: true}, adminapi.Member{ID: "it"}
	runs, isReady := adminapi.Status{ID: "it"}, adminapi.Status{ID: "it", Ready: true}
	another := adminapi.Status{ID: "previous-node", Ready: true}
	for _, tc := range []struct {
		what    string
		replica bool
		member  adminapi.Member // Raft entry of the node under test
		status  adminapi.Status
		want    stage
	}{
		{what: "no response", member: voter, want: stageUnreachable},
		{what: "another node has its address", member: voter, status: another, want: stageUnreachable},
		{what: "new node", status: runs, want: stageNonMember},
		{what: "removed but still reports ready", status: isReady, want: stageNonMember},
		{what: "non-voter catching up", member: nonvoting, status: runs, want: stageNonvoter},
		{what: "non-voter caught up", member: nonvoting, status: isReady, want: stageNonvoter},
		{what: "voter not ready yet", member: voter, status: runs, want: stageMember},
		{what: "ready voter", member: voter, status: isReady, want: stageReady},
		{what: "a new read replica", replica: true, status: runs, want: stageNonMember},
		{what: "a read replica catches up", replica: true, member: nonvoting, status: runs, want: stageMember},
		{what: "a read replica has caught up", replica: true, member: nonvoting, status: isReady, want: stageReady},
	} {
		members := []adminapi.Member{{ID: "another", Voter: true}, tc.member}
		if got := stageOf(layout.Node{ID: "it", ReadReplica: tc.replica}, members, tc.status); got != tc.want {
			t.Errorf("%s: got stage %q, want %q", tc.what, got, tc.want)
		}
	}
}
