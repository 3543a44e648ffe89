package keyengine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// decideAtLevel runs a command in s as if s and its peer eu-west-1 were at the given feature level.
func decideAtLevel(t *testing.T, w *fixture, s *testRegion, level uint32, c keyengine.Command) any {
	t.Helper()
	keyengine.Evolve(s.rows, s.place, keyengine.LevelRaised{Level: keyengine.Level16})
	keyengine.Evolve(s.rows, s.place, keyengine.PeerLevelSeen{Region: "eu-west-1", Level: level})
	facts := w.factsAt(s, account)
	facts.Regions = w.regions()
	d, err := keyengine.Decide(s.view(), facts, c)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range d.Events {
		keyengine.Evolve(s.rows, s.place, e)
	}
	return d.Reply
}

func describeIn(t *testing.T, w *fixture, s *testRegion, id string) *kmsapi.KeyMetadata {
	t.Helper()
	return mustRead[*kmsapi.DescribeKeyResponse](t, w, s, "DescribeKey", map[string]any{"KeyId": id}).KeyMetadata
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
		level          uint32
		source, target string // roles reported before the offer
	}{
		"agreed":      {true, keyengine.Level16, demoted, promoted},
		"no response": {false, keyengine.Level16, before, replica},
		"older peer":  {true, keyengine.Level15, before, replica},
	} {
		t.Run(name, func(t *testing.T) {
			w, us, eu, ref := replicated(t)
			want := func(s *testRegion, state, role string, acts bool) {
				t.Helper()
				m := describeIn(t, w, s, ref.KeyID)
				config := m.MultiRegionConfiguration
				l, _ := s.view().Family(ref)
				got := fmt.Sprintf("%s %s %s %t", *m.KeyState, *config.MultiRegionKeyType, *config.PrimaryKey.Region, family.IsPrimary(s.place.Region, l))
				if want := fmt.Sprintf("%s %s %t", state, role, acts); got != want {
					t.Errorf("%s: got %q, want %q", s.place.Region, got, want)
				}
				if len(config.ReplicaKeys) != 1 || *config.ReplicaKeys[0].Region == *config.PrimaryKey.Region {
					t.Errorf("%s lists the replicas %s", s.place.Region, asJSON(t, config.ReplicaKeys))
				}
			}
			request := &kmsapi.UpdatePrimaryRegionRequest{KeyId: &ref.KeyID, PrimaryRegion: new("eu-west-1")}
			decideAtLevel(t, w, us, c.level, keyengine.UpdatePrimaryRegion{Request: request, Agreed: c.agreed})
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

// A replica keeps the CreationDate of ReplicateKey's response, once every Region can store it.
func TestReplicaCreationDate(t *testing.T) {
	for level, later := range map[uint32]kmsapi.Timestamp{keyengine.Level15: 5000, keyengine.Level16: 0} {
		w := newFixture("us-east-1", "eu-west-1")
		w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
		ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
		us, eu := w.byRegion["us-east-1"], w.byRegion["eu-west-1"]
		request := &kmsapi.ReplicateKeyRequest{KeyId: &ref.KeyID, ReplicaRegion: new("eu-west-1")}
		reply := decideAtLevel(t, w, us, level, keyengine.ReplicateKey{Request: request}).(*kmsapi.ReplicateKeyResponse)
		w.now += 5000
		if _, err := w.sendRecord(us, eu, ref, true); err != nil {
			t.Fatal(err)
		}
		if got := *describeIn(t, w, eu, ref.KeyID).CreationDate - *reply.ReplicaKeyMetadata.CreationDate; got != later {
			t.Errorf("level %d: the replica's CreationDate is %d ms after the response's, want %d", level, got, later)
		}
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
