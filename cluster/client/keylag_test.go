package client

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
)

func TestWithoutLostReplicas(t *testing.T) {
	for _, c := range []struct {
		name     string
		fenced   string
		state    string // at the receiver; empty if it has no record of the key
		silent   []string
		wantKept bool
	}{
		{name: "rebuilt without the key", fenced: "west"},
		{name: "deleted", fenced: "west", state: "Deleted"},
		{name: "still has the key", fenced: "west", state: "Enabled", wantKept: true},
		{name: "does not respond", fenced: "west", silent: []string{"west"}, wantKept: true},
		{name: "another Region is fenced", fenced: "south", wantKept: true},
	} {
		sender := control.KeyState{Region: "east", KeyID: "k", Known: true, Shared: &control.SharedState{}}
		for _, region := range []string{"east", "west", "south"} {
			member := control.ListedMember{Region: region, Fenced: region == c.fenced}
			sender.Shared.Members = append(sender.Shared.Members, member)
		}
		states := []control.KeyState{sender}
		if c.state != "" {
			own := &control.OwnState{State: c.state}
			states = append(states, control.KeyState{Region: "west", KeyID: "k", Known: true, Own: own})
		}
		lags := withoutLostReplicas(view.KeyLags{{Key: "k", From: "east", To: "west"}}, states, c.silent)
		if kept := len(lags) == 1; kept != c.wantKept {
			t.Errorf("%s: the lag is kept: got %t, want %t", c.name, kept, c.wantKept)
		}
	}
}
