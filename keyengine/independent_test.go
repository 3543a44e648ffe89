package keyengine_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// localState returns a Region's unreplicated state: each key's lifecycle state and all rows except
// key records, secrets and their indexes.
func localState(r *testRegion) map[string]string {
	rows := map[string]string{}
	for k, v := range r.rows.Scan(nil, nil) {
		switch {
		case bytes.HasPrefix(k, []byte("f/")), bytes.HasPrefix(k, []byte("m/")), bytes.HasPrefix(k, []byte("o/")),
			bytes.HasPrefix(k, []byte("t/")), bytes.HasPrefix(k, []byte("c/leaf")):
		default:
			rows[string(k)] = string(v)
		}
	}
	for ref, l := range r.view().Families() {
		rows["state of "+ref.String()] = l.State.String()
	}
	return rows
}

// TestIndependentPropertiesStayLocal checks that changing an independent property of a multi-Region
// key, on the primary or on a replica, never affects the other Region.
func TestIndependentPropertiesStayLocal(t *testing.T) {
	acts := [][2]string{
		{"CreateAlias", `{"AliasName":"alias/one","TargetKeyId":"$k1"}`},
		{"UpdateAlias", `{"AliasName":"alias/one","TargetKeyId":"$k2"}`},
		{"DeleteAlias", `{"AliasName":"alias/one"}`},
		{"TagResource", `{"KeyId":"$k1","Tags":[{"TagKey":"team","TagValue":"a"}]}`},
		{"UntagResource", `{"KeyId":"$k1","TagKeys":["team"]}`},
		{"UpdateKeyDescription", `{"KeyId":"$k1","Description":"here"}`},
		{"PutKeyPolicy", `{"KeyId":"$k1","Policy":"{\"Version\":\"2012-10-17\",\"Statement\":[{\"Effect\":\"Allow\",\"Principal\":{\"AWS\":\"*\"},\"Action\":\"kms:*\",\"Resource\":\"*\"}]}"}`},
		{"CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:root","Operations":["Encrypt"]}`},
		{"DisableKey", `{"KeyId":"$k1"}`},
		{"EnableKey", `{"KeyId":"$k1"}`},
		{"ScheduleKeyDeletion", `{"KeyId":"$k1","PendingWindowInDays":7}`},
		{"CancelKeyDeletion", `{"KeyId":"$k1"}`},
	}
	for _, at := range []string{"us-east-1", "eu-west-1"} {
		t.Run("in "+at, func(t *testing.T) {
			w, us, eu, ref := replicated(t)
			here, there := us, eu
			if at == "eu-west-1" {
				here, there = eu, us
			}
			w.must(t, at, "CreateKey", `{}`)
			for _, act := range acts {
				before, unchanged := localState(here), localState(there)
				w.must(t, at, act[0], act[1])
				if maps.Equal(localState(here), before) {
					t.Errorf("%s in %s did not change that Region", act[0], at)
				}
				w.converge(t)
				for _, s := range []*testRegion{us, eu} { // also send key records that are not pending
					for _, to := range []*testRegion{us, eu} {
						if s != to {
							if _, err := w.sendRecord(s, to, ref, true); err != nil {
								t.Fatal(err)
							}
						}
					}
				}
				if now := localState(there); !maps.Equal(now, unchanged) {
					t.Errorf("%s in %s changes the other Region: %s", act[0], at, difference(unchanged, now))
				}
			}
			w.check(t)
		})
	}
}

func difference(before, after map[string]string) string {
	var out []string
	for k := range after {
		if before[k] != after[k] {
			out = append(out, fmt.Sprintf("%s: %q, was %q", k, after[k], before[k]))
		}
	}
	for k := range before {
		if _, ok := after[k]; !ok {
			out = append(out, k+" is gone")
		}
	}
	slices.Sort(out)
	return strings.Join(out, "; ")
}

// TestPendingReplicasFitOneMessage checks that a key record with the initial settings of all
// pending replicas fits in one replication message. An oversized record could never be delivered.
func TestPendingReplicasFitOneMessage(t *testing.T) {
	const envelope = 512 << 10 // replication.MaxEnvelope
	w := newFixture("us-east-1", "eu-west-1")
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	text := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}]}`
	text += strings.Repeat(" ", policy.MaxBytes-len(text))
	to := func(region string) string {
		return fmt.Sprintf(`{"KeyId":"$k1","ReplicaRegion":%q,"Policy":%q,"BypassPolicyLockoutSafetyCheck":true}`, region, text)
	}
	regions := []string{
		"eu-west-1", "eu-west-2", "eu-west-3", "eu-north-1", "eu-south-1", "ap-south-1", "ap-east-1", "sa-east-1", "us-west-1", "us-west-2",
	}
	created := 0
	for _, region := range regions {
		if _, _, err := w.call(w.byRegion["us-east-1"], account, "ReplicateKey", w.expand(to(region))); err != nil {
			break
		}
		created++
	}
	if created != 8 {
		t.Errorf("%d replicas with the largest policy at a time, not 8", created)
	}
	wantLimit(t, w, "ReplicateKey", to("us-west-2"))
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	l, _ := w.byRegion["us-east-1"].view().Family(ref)
	const rest = 64 << 10 // allowance for materials, certificates and signatures
	if size := len(canonical.Marshal(l.Record)); size+rest > envelope {
		t.Errorf("the record has %d bytes", size)
	}

	w.converge(t) // the eu-west-1 replica reports its status, which frees space
	if l, _ := w.byRegion["eu-west-1"].view().Family(ref); l.State != family.Enabled {
		t.Fatalf("the replica is %v", l.State)
	}
	w.must(t, "us-east-1", "ReplicateKey", to("us-west-2"))
	if code := mustFail(t, w, "us-east-1", "ReplicateKey", to("ap-northeast-1")); code != kmsapi.LimitExceededException {
		t.Errorf("the ninth again: %s", code)
	}
}

// TestSharedFamilies checks that SharedFamilies yields only the keys replicated with the given
// Regions.
func TestSharedFamilies(t *testing.T) {
	w, us, eu, ref := replicated(t)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`) // has no replica
	for _, c := range []struct {
		at   *testRegion
		with string
		want int
	}{{us, "eu-west-1", 1}, {eu, "us-east-1", 1}, {us, "us-west-2", 0}} {
		var got []keyengine.Ref
		for ref := range c.at.view().SharedFamilies(slices.Values([]string{c.with})) {
			got = append(got, ref)
		}
		if len(got) != c.want || c.want > 0 && got[0] != ref {
			t.Errorf("shared with %s: %v", c.with, got)
		}
	}
}
