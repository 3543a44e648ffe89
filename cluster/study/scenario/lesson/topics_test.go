package lesson_test

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func TestEveryScenarioIsFeaturedOrHasOneTopic(t *testing.T) {
	w, err := virtual.New(virtual.Options{Regions: scenario.DefaultRegions()})
	if err != nil {
		t.Fatal(err)
	}
	offers, err := lesson.Offers(w)
	if err != nil {
		t.Fatal(err)
	}
	library, err := scenario.Library()
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, o := range offers {
		got = append(got, o.Name)
	}
	for _, s := range library {
		want = append(want, s.Name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("list each scenario once, in topics or scenario.Lessons (-library +offered):\n%s", diff)
	}
}

// awsLike is a backend that reports the lag profile of the README's cluster.
type awsLike struct{ world.Backend }

func (awsLike) LagProfile() (lagprofile.Profile, error) { return lagprofile.Preset("aws-like") }

func TestOffersUnderLag(t *testing.T) {
	w, err := virtual.New(virtual.Options{Regions: scenario.DefaultRegions(), Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	offers, err := lesson.Offers(awsLike{w})
	if err != nil {
		t.Fatal(err)
	}

	type traits struct{ Runs, Narrated, LagBlocks bool }
	got := map[string]traits{}
	for _, o := range offers {
		got[o.Name] = traits{o.SkipReason == "", o.Narrated, o.LagBlocks}
	}
	for name, want := range map[string]traits{
		"rolling-restart":           {Runs: true, Narrated: true},
		"quorum-lost":               {Runs: true, Narrated: true},
		"leader-dies-in-a-hand-off": {Runs: true, Narrated: true},
		"aliases-are-regional":      {Runs: true},
		"broker-wiped":              {LagBlocks: true},
		"one-replicate-key":         {Narrated: true}, // the simulation has no Raft logs
	} {
		if got[name] != want {
			t.Errorf("%s is %+v, want %+v", name, got[name], want)
		}
	}
}
