package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestFirstCommandRaisesLevel(t *testing.T) {
	want := keyengine.LevelRaised{Level: keyengine.BaseLevel}
	for _, stored := range []uint32{1, keyengine.Level2, keyengine.BaseLevel - 1} {
		for _, c := range []keyengine.Command{keyengine.BeginLife{Life: 2}, keyengine.AdvanceClock{Offset: 1}} {
			w := newFixture("us-east-1")
			us := w.byRegion["us-east-1"]
			us.load(keyengine.LevelRaised{Level: stored})
			if events := mustDecide(t, w, us, c).Events; len(events) != 2 || events[0] != want {
				t.Errorf("at level %d, %s emits %v, want %v and its own event", stored, c.Operation(), events, want)
			}
			if events := mustDecide(t, w, us, c).Events; len(events) != 0 {
				t.Errorf("at level %d, a repeated %s emits %v, want nothing", stored, c.Operation(), events)
			}
		}
	}
}

// Without the caller, the target would skip its authorization.
func TestKeyRecordNamesCallerWhateverThePeersAnnounced(t *testing.T) {
	w, us, _, ref := replicated(t)
	w.cluster = []string{"us-east-1", "eu-west-1", "ap-south-1"} // the third has announced nothing
	mustDecide(t, w, us, keyengine.SeePeer{Region: "eu-west-1", Life: 1, Level: keyengine.Level2})

	request := &kmsapi.UpdatePrimaryRegionRequest{KeyId: &ref.KeyID, PrimaryRegion: new("eu-west-1")}
	mustDecide(t, w, us, keyengine.UpdatePrimaryRegion{Request: request, Caller: []byte("caller")})
	if key, _ := us.view().Family(ref); string(key.Record.Handoff.Caller) != "caller" {
		t.Errorf("the handoff is %+v, want the caller in it", key.Record.Handoff)
	}
}

// A restored Region may drop to a lower level.
func TestPeerLevel(t *testing.T) {
	const peer = "eu-west-1"
	w := newFixture("us-east-1")
	us := w.byRegion["us-east-1"]
	for _, step := range []struct {
		what   string
		seen   keyengine.SeePeer
		events int
		want   uint32
	}{
		{"the first announcement", keyengine.SeePeer{Region: peer, Life: 1, Level: 20}, 2, 20},
		{"the same again", keyengine.SeePeer{Region: peer, Life: 1, Level: 20}, 0, 20},
		{"a new life announces no level", keyengine.SeePeer{Region: peer, Life: 2}, 1, 20},
		{"the new life has a lower level", keyengine.SeePeer{Region: peer, Life: 2, Level: 2}, 1, 2},
		{"a stale life is ignored", keyengine.SeePeer{Region: peer, Life: 1, Level: 21}, 0, 2},
	} {
		if events := mustDecide(t, w, us, step.seen).Events; len(events) != step.events {
			t.Errorf("%s: got the events %v, want %d", step.what, events, step.events)
		}
		if got := us.view().PeerLevel(peer); got != step.want {
			t.Errorf("%s: the peer's level is %d, want %d", step.what, got, step.want)
		}
		if got := us.view().SharedLevel(peer, "ap-south-1"); got != keyengine.BaseLevel {
			t.Errorf("%s: the shared level is %d, want %d", step.what, got, keyengine.BaseLevel)
		}
	}
}
