package view

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
)

var update = flag.Bool("update", false, "regenerate the golden files")

// state builds one Region's view of a key that exists in two Regions, and applies change if it is
// not nil.
func state(region, version string, change func(*adminapi.KeyState)) adminapi.KeyState {
	s := adminapi.KeyState{
		Region: region, Seq: 12, Head: 12, Time: "2026-01-01T12:00:00.250Z", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab", Known: true,
		Shared: &adminapi.SharedState{
			Version: version, Writer: "us-east-1", Primary: "us-east-1", Account: "000000000000", MultiRegion: true,
			Spec: "SYMMETRIC_DEFAULT", Usage: "ENCRYPT_DECRYPT", Origin: "AWS_KMS",
			Members:   []adminapi.ListedMember{{Region: "eu-west-1", Incarnation: "1.1"}, {Region: "us-east-1", Incarnation: "1.0"}},
			Materials: []adminapi.Material{{ID: strings.Repeat("ab", 32), Number: 1}},
			Current:   strings.Repeat("ab", 32),
		},
		Own: &adminapi.OwnState{Role: "REPLICA", State: "Enabled", Complete: true, Incarnation: "1.1", StatusVersion: 2, Held: []string{strings.Repeat("ab", 32)}},
	}
	if region == "us-east-1" {
		s.Own.Role, s.Own.Incarnation = "PRIMARY", "1.0"
	}
	if change != nil {
		change(&s)
	}
	return s
}

func rotated(s *adminapi.KeyState) {
	s.Shared.Materials = append(s.Shared.Materials, adminapi.Material{ID: strings.Repeat("cd", 32), Number: 2})
	s.Shared.Pending = strings.Repeat("cd", 32)
	s.Own.Obligations = []adminapi.PendingMessage{{To: "eu-west-1", Kind: "record"}}
	s.Own.ReplicaStatuses = []adminapi.ReplicaStatus{{From: "eu-west-1", Incarnation: "1.1", StatusVersion: 2, State: "Enabled", Applied: "1.2", Held: 1}}
}

func TestPeerStatusShowsConsent(t *testing.T) {
	replica := family.Status{From: "eu-west-1", SV: 3, State: family.Enabled, Ready: 1}
	var s adminapi.KeyState
	s.Fill(&keyengine.Inspection{Local: &family.MemberState{Statuses: []family.Status{replica}}})
	if got := peerStatus(s.Own); !strings.Contains(got, "Updating at") {
		t.Errorf("got %q, want Updating", got)
	}
}

func TestReportedRole(t *testing.T) {
	record := family.Record{
		Version: family.Version{Epoch: 1},
		Multi:   true,
		Primary: "a",
		Members: []family.Member{{Region: "a", Inc: family.Version{Epoch: 1}}},
		Handoff: &family.Handoff{To: "b", Announced: true},
	}
	var states []adminapi.KeyState
	for _, region := range []string{"a", "b", "c"} {
		s := adminapi.KeyState{Region: region}
		s.Fill(&keyengine.Inspection{Local: &family.MemberState{Record: record, Updating: region != "c"}})
		states = append(states, s)
	}

	got := map[string]string{}
	for _, row := range CompareRegions(states).Rows {
		got[row.Name] = strings.Join(row.Values, ", ")
	}
	for name, want := range map[string]string{
		"role":          "PRIMARY, REPLICA, REPLICA",
		"reported role": "REPLICA, PRIMARY, REPLICA",
		"members":       "a 1.0, a 1.0, a 1.0", // as released in JSON
	} {
		if got[name] != want {
			t.Errorf("row %s = %q, want %q", name, got[name], want)
		}
	}
}

func TestGolden(t *testing.T) {
	for name, tc := range map[string]struct {
		c    Comparison
		only bool
	}{
		"behind": {CompareRegions([]adminapi.KeyState{
			state("us-east-1", "1.3", rotated),
			state("eu-west-1", "1.2", nil),
			{Region: "ap-southeast-2", Seq: 3, Head: 3, Time: "2026-01-01T12:00:01.000Z", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"},
		}), false},
		"lacking": {CompareRegions([]adminapi.KeyState{state("us-east-1", "1.3", nil), {Region: "eu-west-1", Seq: 3, Head: 3, KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"}}), true},
		"deleted": {CompareRegions([]adminapi.KeyState{state("us-east-1", "1.3", nil), state("eu-west-1", "1.3", func(s *adminapi.KeyState) {
			s.Own.State, s.Own.Held = "Deleted", nil
		})}), true},
		"agree": {CompareRegions([]adminapi.KeyState{state("us-east-1", "1.3", nil), state("eu-west-1", "1.3", func(s *adminapi.KeyState) {
			s.Own.Description = "a description that is much longer than any column of a table can be"
			s.Own.Tags = []string{"a=1", "b=2"}
		})}), false},
		"broken": {CompareRegions([]adminapi.KeyState{state("us-east-1", "1.3", rotated), state("eu-west-1", "1.3", nil)}), true},
		"made":   {ComparePast(adminapi.KeyState{Region: "us-east-1", Seq: 1, KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"}, state("us-east-1", "1.3", nil)), true},
		"past":   {ComparePast(state("us-east-1", "1.2", nil), state("us-east-1", "1.3", rotated)), true},
	} {
		text := tc.c.Text(tc.only)
		file := "testdata/" + name + ".txt"
		if *update {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatalf("%s: read the golden file: %v", file, err)
		}
		if diff := cmp.Diff(string(want), text); diff != "" {
			t.Errorf("%s: output (-want +got):\n%s", file, diff)
		}
	}
}

// TestViolation checks that only a difference in shared properties at the same record version is a
// violation. Differences across versions or in per-Region properties are not.
func TestViolation(t *testing.T) {
	own := func(s *adminapi.KeyState) { s.Own.State = "Disabled" }
	for _, tc := range []struct {
		other              adminapi.KeyState
		behind, violations int
	}{
		{state("eu-west-1", "1.3", nil), 0, 0},
		{state("eu-west-1", "1.3", own), 0, 0},
		{state("eu-west-1", "1.2", rotated), 1, 0},
		{state("eu-west-1", "1.3", rotated), 0, 2}, // the "materials" and "pending" properties differ
	} {
		c := CompareRegions([]adminapi.KeyState{state("us-east-1", "1.3", nil), tc.other})
		if len(c.Behind) != tc.behind {
			t.Errorf("version %s: Regions behind = %q, want %d", tc.other.Shared.Version, c.Behind, tc.behind)
		}
		if len(c.Violations) != tc.violations {
			t.Errorf("version %s: violations = %q, want %d", tc.other.Shared.Version, c.Violations, tc.violations)
		}
	}
}

func TestDeletedReplicaNeedNotAgree(t *testing.T) {
	deleted := func(s *adminapi.KeyState) { s.Own.State = "Deleted" }
	for _, primary := range []adminapi.KeyState{state("us-east-1", "1.3", rotated), state("us-east-1", "1.3", deleted)} {
		c := CompareRegions([]adminapi.KeyState{primary, state("eu-west-1", "1.2", deleted)})
		if n := c.Differing(Shared); n > 0 {
			t.Errorf("%d shared properties differ:\n%s", n, c.Text(true))
		}
	}
	past := ComparePast(state("eu-west-1", "1.2", nil), state("eu-west-1", "1.3", deleted))
	if past.Differing(Shared) != 1 {
		t.Errorf("the version does not differ between two points:\n%s", past.Text(true))
	}
}
