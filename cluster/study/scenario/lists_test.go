package scenario_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

const fiveNodes = "title t\nregions us-east-1\nnodes 5\n"

func TestListReportsItsRoles(t *testing.T) {
	report, out := runSimulated(t, fiveNodes+`partition us-east-1/leader,us-east-1/follower us-east-1
check us-east-1/3 is leader
heal us-east-1 us-east-1/follower,us-east-1/leader`)
	if report.Verdict != scenario.Passed {
		t.Fatal(out)
	}
	want := map[string][]string{"us-east-1/leader": {"us-east-1/1"}, "us-east-1/follower": {"us-east-1/2"}}
	if diff := cmp.Diff(want, report.Steps[0].Roles); diff != "" {
		t.Errorf("roles (-want +got):\n%s", diff)
	}
	if healed := report.Steps[2].Roles["us-east-1/leader"]; !slices.Contains(healed, "us-east-1/1") {
		t.Errorf("heal reports the leader %q, want the former one among them", healed)
	}
}

func TestLessonShowsAList(t *testing.T) {
	s, err := scenario.Parse("test", fiveNodes+"save $a = us-east-1/1\npartition $a,us-east-1/follower -> us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	const command = "meridian partition $a,us-east-1/follower us-east-1 --one-way"
	if script := s.Script(); !slices.Contains(script, command) {
		t.Errorf("the script %q lacks %q", script, command)
	}
	const label = "partition the links from (node $a of us-east-1 and a follower of us-east-1) to us-east-1"
	if got := s.Parts()[0].ButtonLabel; got != label {
		t.Errorf("the button says %q, want %q", got, label)
	}
}

func TestLessonHealsRolesOfAListWithAValidCommand(t *testing.T) {
	s, err := scenario.Parse("test", fiveNodes+"partition us-east-1/majority us-east-1\nheal us-east-1/majority us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	script := s.Script()
	if got := script[len(script)-1]; !strings.HasPrefix(got, "meridian heal #") {
		t.Errorf("got %q, want heal without arguments", got)
	}
}

func TestHealRejectsRolesThatNoFaultHad(t *testing.T) {
	_, err := scenario.Parse("test", fiveNodes+`partition us-east-1/1,us-east-1/2 us-east-1
heal us-east-1/leader,us-east-1/follower us-east-1`)
	if err == nil || !strings.Contains(err.Error(), "no earlier fault has these roles") {
		t.Errorf("got %v, want an error about the roles", err)
	}
}

func TestHealRejectsNodeAtBothEnds(t *testing.T) {
	report, out := runSimulated(t, fiveNodes+"save $a = us-east-1/1\nheal $a,us-east-1/2 us-east-1/1,us-east-1/3")
	if report.Verdict == scenario.Passed || !strings.Contains(out.String(), "at both ends") {
		t.Errorf("got the verdict %v, want an error about the ends:\n%s", report.Verdict, out)
	}
}

func TestListNeedsTheFeaturesOfAllItsLinks(t *testing.T) {
	s, err := scenario.Parse("test", "title t\nnodes 3\npartition eu-west-1,us-east-1/1 us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []world.Feature{world.InterRegionFaults, world.IntraRegionFaults} {
		if !slices.Contains(s.Needs(), want) {
			t.Errorf("the scenario needs %q, want %q among them", s.Needs(), want)
		}
	}
}
