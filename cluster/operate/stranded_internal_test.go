package operate

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestOmittedReplicaWarnings(t *testing.T) {
	key := func(region, primary, halted string) adminapi.KeyState {
		members := []adminapi.ListedMember{{Region: primary}, {Region: region}}
		return adminapi.KeyState{
			Region: region,
			Known:  true,
			Shared: &adminapi.SharedState{Primary: primary, Members: members},
			Own:    &adminapi.OwnState{State: "Enabled", Halted: halted},
		}
	}
	for name, tc := range map[string]struct {
		other adminapi.KeyState
		want  string
	}{
		"rejoins by itself": {key("C", "A", ""), ""},
		"halted":            {key("C", "A", "a violation"), "recover-region C --accept-data-loss --force`"},
		"independent key":   {key("C", "C", "a violation"), ""},
		"no key":            {adminapi.KeyState{Region: "C"}, ""},
	} {
		s := promotionSurvey{promoted: key("B", "A", "")}
		if s.omits(tc.other) {
			s.omitted = append(s.omitted, tc.other)
		}
		got := strings.Join(s.warnings(), "\n")
		if !strings.HasSuffix(got, tc.want) || (tc.want == "" && got != "") {
			t.Errorf("%s: got the warning %q, want the ending %q", name, got, tc.want)
		}
	}
}
