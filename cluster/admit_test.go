package cluster

import (
	"testing"

	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestStageOf(t *testing.T) {
	voter, nonvoting := control.Member{ID: "it", Voter: true}, control.Member{ID: "it"}
	runs, isReady := control.Status{ID: "it"}, control.Status{ID: "it", Ready: true}
	for _, tc := range []struct {
		what    string
		replica bool
		member  control.Member // Raft entry of the node under test
		says    control.Status
		want    stage
	}{
		{what: "nothing answers", member: voter, want: stageUnreachable},
		{what: "another node has its address", member: voter, says: control.Status{ID: "the one before", Ready: true}, want: stageUnreachable},
		{what: "a new folder", says: runs, want: stageNonMember},
		{what: "it was removed, and does not know yet", says: isReady, want: stageNonMember},
		{what: "it catches up", member: nonvoting, says: runs, want: stageNonvoter},
		{what: "it has caught up", member: nonvoting, says: isReady, want: stageNonvoter},
		{what: "it has its vote, and does not know yet", member: voter, says: runs, want: stageMember},
		{what: "it is as it is to be", member: voter, says: isReady, want: stageReady},
		{what: "a new read replica", replica: true, says: runs, want: stageNonMember},
		{what: "a read replica catches up", replica: true, member: nonvoting, says: runs, want: stageMember},
		{what: "a read replica has caught up", replica: true, member: nonvoting, says: isReady, want: stageReady},
	} {
		members := []control.Member{{ID: "another", Voter: true}, tc.member}
		if got := stageOf(layout.Node{ID: "it", ReadReplica: tc.replica}, members, tc.says); got != tc.want {
			t.Errorf("%s: it %v, want that it %v", tc.what, got, tc.want)
		}
	}
}
