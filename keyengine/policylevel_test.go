package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

var emptyConditionPolicy = onResource(`"Resource":"*","Condition":{"StringNotEquals":{"kms:ViaService":[]}}`)

func TestEmptyConditionWaitsForUpgrade(t *testing.T) {
	for level, want := range map[uint32]string{keyengine.Level17: kmsapi.KMSInternalException, keyengine.Level18: ""} {
		w := newRoleFixture(t, level)
		err := w.try(t, w.s, w.admin, "PutKeyPolicy", putPolicy(emptyConditionPolicy))
		if codeOf(err) != want {
			t.Errorf("level %d: got %v, want %q", level, err, want)
		}
	}
}

func TestEmptyConditionWaitsForOtherRegion(t *testing.T) {
	const peer = "ap-south-1"
	doc, err := policy.Parse(emptyConditionPolicy)
	if err != nil {
		t.Fatal(err)
	}
	for level, want := range map[uint32]string{
		0:                 "", // not announced yet
		keyengine.Level17: kmsapi.KMSInternalException,
		keyengine.Level18: "",
	} {
		w, us, _, ref := replicated(t)
		keyengine.Evolve(us.rows, us.place, keyengine.LevelRaised{Level: keyengine.Level18})
		keyengine.Evolve(us.rows, us.place, keyengine.PeerLevelSeen{Region: peer, Level: level})
		facts := w.factsAt(us, account)
		facts.Regions = append(w.regions(), peer)

		in := &kmsapi.ReplicateKeyRequest{KeyId: &ref.KeyID, ReplicaRegion: new(peer), Policy: &emptyConditionPolicy}
		_, err := keyengine.Decide(us.view(), facts, keyengine.ReplicateKey{Request: in})
		if codeOf(err) != want {
			t.Errorf("ReplicateKey to a Region at level %d: got %v, want %q", level, err, want)
		}

		apiErr := us.view().CheckSessionPolicy(facts, doc)
		if (apiErr == nil) != (want == "") {
			t.Errorf("session policy with a Region at level %d: got %v, want %q", level, apiErr, want)
		}
	}
}
