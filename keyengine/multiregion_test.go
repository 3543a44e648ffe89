package keyengine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func mustDecide(t *testing.T, fx *fixture, r *testRegion, c keyengine.Command) keyengine.Decision {
	t.Helper()
	d, err := fx.decide(r, account, c)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func describeIn(t *testing.T, fx *fixture, r *testRegion, id string) *kmsapi.KeyMetadata {
	t.Helper()
	return mustRead[*kmsapi.DescribeKeyResponse](t, fx, r, "DescribeKey", map[string]any{"KeyId": id}).KeyMetadata
}

// DescribeKey reports the new roles from the start of a move that the target agreed to, but the
// Regions act on them no earlier than in any other move.
func TestReportedRolesDuringMove(t *testing.T) {
	const (
		before   = "PRIMARY us-east-1"
		replica  = "REPLICA us-east-1"
		demoted  = "REPLICA eu-west-1"
		promoted = "PRIMARY eu-west-1"
	)
	for name, c := range map[string]struct {
		agreed         bool
		source, target string // roles reported before the offer
	}{
		"agreed":      {true, demoted, promoted},
		"no response": {false, before, replica},
	} {
		t.Run(name, func(t *testing.T) {
			w, us, eu, ref := replicated(t)
			want := func(r *testRegion, state, role string, acts bool) {
				t.Helper()
				m := describeIn(t, w, r, ref.KeyID)
				config := m.MultiRegionConfiguration
				l, _ := r.view().Family(ref)
				got := fmt.Sprintf("%s %s %s %t", *m.KeyState, *config.MultiRegionKeyType, *config.PrimaryKey.Region, family.IsPrimary(r.place.Region, l))
				if want := fmt.Sprintf("%s %s %t", state, role, acts); got != want {
					t.Errorf("%s: got %q, want %q", r.place.Region, got, want)
				}
				if len(config.ReplicaKeys) != 1 || *config.ReplicaKeys[0].Region == *config.PrimaryKey.Region {
					t.Errorf("%s lists the replicas %s", r.place.Region, asJSON(t, config.ReplicaKeys))
				}
			}
			request := &kmsapi.UpdatePrimaryRegionRequest{KeyId: &ref.KeyID, PrimaryRegion: new("eu-west-1")}
			mustDecide(t, w, us, keyengine.UpdatePrimaryRegion{Request: request, Prechecked: c.agreed})
			want(us, "Updating", c.source, true)
			want(eu, "Enabled", replica, false)
			if _, err := w.sendRecord(us, eu, ref, true); err != nil {
				t.Fatal(err)
			}
			want(eu, "Updating", c.target, false)

			w.now += 30_000 // the move times out
			if _, err := w.runDue(us); err != nil {
				t.Fatal(err)
			}
			want(us, "Enabled", before, true)
			if _, err := w.sendRecord(us, eu, ref, true); err != nil {
				t.Fatal(err)
			}
			want(eu, "Enabled", replica, false)
		})
	}
}

// A replica keeps the CreationDate of ReplicateKey's response.
func TestReplicaCreationDate(t *testing.T) {
	w := newFixture("us-east-1", "eu-west-1")
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	us, eu := w.byRegion["us-east-1"], w.byRegion["eu-west-1"]
	request := &kmsapi.ReplicateKeyRequest{KeyId: &ref.KeyID, ReplicaRegion: new("eu-west-1")}
	reply := mustDecide(t, w, us, keyengine.ReplicateKey{Request: request}).Reply.(*kmsapi.ReplicateKeyResponse)
	w.now += 5000
	if _, err := w.sendRecord(us, eu, ref, true); err != nil {
		t.Fatal(err)
	}
	if got, want := *describeIn(t, w, eu, ref.KeyID).CreationDate, *reply.ReplicaKeyMetadata.CreationDate; got != want {
		t.Errorf("the replica's CreationDate is %d, want the response's, %d", got, want)
	}
}

// For a Region that AWS has but the cluster lacks, the error also lists the cluster's Regions.
func TestReplicateToMissingRegion(t *testing.T) {
	w, us, _, ref := replicated(t)
	facts := w.factsAt(us, account)
	facts.Regions = []string{"us-east-1", "eu-west-1"}
	for region, suffix := range map[string]string{
		"us-west-2":    "Region us-west-2. This cluster has us-east-1, eu-west-1.",
		"us-invalid-1": "not supported in Region us-invalid-1.",
		"nowhere":      "not supported in Region nowhere.",
	} {
		request := &kmsapi.ReplicateKeyRequest{KeyId: &ref.KeyID, ReplicaRegion: &region}
		_, err := keyengine.Decide(us.view(), facts, keyengine.ReplicateKey{Request: request})
		if codeOf(err) != kmsapi.ValidationException || !strings.HasSuffix(err.Error(), suffix) {
			t.Errorf("ReplicateKey to %s returned %v, want a ValidationException that ends with %q",
				region, err, suffix)
		}
	}
}
