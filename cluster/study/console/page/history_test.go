package page

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

func TestHistoryOmitsMeridiansOwnRequests(t *testing.T) {
	for agent, want := range map[string]int{"aws-cli/2": 1, world.ProbeAgent: 0, adminapi.OperatorAgent: 0} {
		var r audit.Record
		r.Event.Name = "DescribeKey"
		r.Event.ErrorCode = "NotFoundException"
		r.Event.UserAgent = agent
		h := NewHistory(10)
		h.AddRejected(&r)
		if got := len(h.list); got != want {
			t.Errorf("a failed request from %s adds %d entries, want %d", agent, got, want)
		}
	}
}
