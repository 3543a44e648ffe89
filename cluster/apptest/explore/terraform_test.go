package explore

import (
	"errors"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	terraformAgent = "APN/1.0 HashiCorp/1.0 Terraform/1.15.5 terraform-provider-aws/dev aws-sdk-go-v2/1.41.7"
	foreignKey     = "0987dcba-09fe-87dc-65ba-ab0987654321"
	foreignReplica = "mrk-0987dcba09fe87dc65baab0987654321"
)

func TestTerraformMissesOnlyKeysOfThisServer(t *testing.T) {
	t.Parallel()
	o := testOptions(t, nil)
	o.Regions = []string{east, west}
	f := newFixture(t, o)
	f.start("")
	want := func(name, region, key, code string) {
		t.Helper()
		if got := f.try(region, "DescribeKey", `{"KeyId": "`+key+`"}`).at("__type"); got != code {
			t.Errorf("%s: got %s, want %s", name, got, code)
		}
	}
	generatedKey := arn.NewKeyID(arn.WithChecksum([16]byte{}), false)
	guard, err := tfguard.Start(f.cluster.Dir)
	must(t, err)
	want("another client", east, foreignKey, kmsapi.NotFoundException)

	f.userAgent = terraformAgent
	want("alias", east, "alias/missing", kmsapi.NotFoundException)
	deleted := f.createKey("{}")
	f.send(east, "ScheduleKeyDeletion", `{"KeyId": "`+deleted+`", "PendingWindowInDays": 7}`)
	f.control("POST /clock/advance", `{"by": "9d"}`)
	want("deleted key", east, deleted, kmsapi.NotFoundException)
	f.control("POST /rules", `{"effect": "error", "error": "NotFoundException", "count": 1}`)
	want("injected error at a seeded key", east, globalKey, kmsapi.NotFoundException)
	created := f.createKey(`{"MultiRegion": true}`)
	f.control("POST /rules", `{"effect": "stale-read", "count": 1}`)
	want("stale read", east, created, kmsapi.NotFoundException)
	f.control("POST /replication/pause", "{}")
	f.send(east, "ReplicateKey", `{"KeyId": "`+created+`", "ReplicaRegion": "`+west+`"}`)
	want("replica in flight", west, created, kmsapi.NotFoundException)

	want("foreign key", east, foreignKey, tfguard.ErrorCode)
	want("key of the user's own Meridian", east, generatedKey, tfguard.ErrorCode)
	want("foreign replica", west, foreignReplica, tfguard.ErrorCode)
	want("ARN of another Region", east, "arn:aws:kms:"+west+":111122223333:key/"+foreignKey, tfguard.ErrorCode)
	want("seeded key without this replica", west, globalKey, tfguard.ErrorCode)
	f.control("POST /nodes/stop", `{"nodes": ["`+east+`"]}`)
	want("the primary's Region is down", west, created, kmsapi.KMSInternalException)

	if err := guard.Stop(); err == nil || !strings.Contains(err.Error(), foreignKey) {
		t.Errorf("Stop returned %v, want an error that names the first foreign key", err)
	}
	want("after Stop", west, generatedKey, kmsapi.NotFoundException)
}

func TestForeignStateEndsSearch(t *testing.T) {
	t.Parallel()
	_, err := Explore(t.Context(), testOptions(t, program("refresh-ignoring-errors", foreignKey)))
	if !errors.Is(err, tfguard.ErrUsersState) {
		t.Errorf("got %v, want %v", err, tfguard.ErrUsersState)
	}
}
