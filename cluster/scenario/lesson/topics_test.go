package lesson_test

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/scenario/virtual"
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
