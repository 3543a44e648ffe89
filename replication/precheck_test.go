package replication_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication"
)

func TestRecordWithNewReplicaAsksForReplicateKey(t *testing.T) {
	version := family.Version{Seq: 1}
	record := &family.Record{Version: version, Primary: east, Members: []family.Member{{Region: west, Inc: version}}}
	request, needed := replication.PrecheckNeeded(west, new(family.MemberState), record)
	if !needed || request.Operation != replication.PrecheckReplicate || request.From != east {
		t.Errorf("got %+v (needed: %t), want a request from %s to replicate", request, needed, east)
	}
}
