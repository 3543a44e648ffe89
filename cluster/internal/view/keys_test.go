package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestKeysOf covers a replica that has not arrived yet, an out-of-date replica, a single-Region key
// and a deleted key.
func TestKeysOf(t *testing.T) {
	state := func(region, key, role, state, version, alias string, members ...string) adminapi.KeyState {
		s := adminapi.KeyState{
			Region: region, KeyID: key, Known: true,
			Shared: &adminapi.SharedState{Version: version, Primary: "east", Account: "1"}, Own: &adminapi.OwnState{Role: role, State: state},
		}
		if alias != "" {
			s.Own.Aliases = []string{alias}
		}
		for _, m := range members {
			s.Shared.Members = append(s.Shared.Members, adminapi.ListedMember{Region: m})
		}
		return s
	}
	k := KeysOf([]string{"east", "west", "south"}, []string{"south"}, []adminapi.KeyState{
		state("east", "agrees", "PRIMARY", "Enabled", "1.2", "", "east", "west"),
		state("west", "agrees", "REPLICA", "Disabled", "1.2", "", "east", "west"),
		state("east", "promised", "PRIMARY", "Enabled", "1.2", "", "east", "west", "south"),
		state("east", "behind", "PRIMARY", "Enabled", "1.10", "", "east", "west"),
		state("west", "behind", "REPLICA", "Enabled", "1.9", "alias/b", "east", "west"),
		state("west", "single", "SINGLE", "Enabled", "1.0", "alias/a", "west"),
		state("east", "gone", "PRIMARY", "Deleted", "1.4", "", "east"),
	})
	var got strings.Builder
	for _, r := range k.Rows {
		fmt.Fprintf(&got, "%s %v:", r.Key, r.Differs)
		for _, m := range r.Members {
			switch {
			case m == nil:
				got.WriteString(" -")
			case m.Requested:
				got.WriteString(" promised")
			default:
				fmt.Fprintf(&got, " %s/%s/%v", m.Role, m.State, m.Behind)
			}
		}
		got.WriteString("\n")
	}
	const want = `behind true: PRIMARY/Enabled/false REPLICA/Enabled/true -
promised true: PRIMARY/Enabled/false promised -
single false: - SINGLE/Enabled/false -
agrees false: PRIMARY/Enabled/false REPLICA/Disabled/false -
`
	if got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", got.String(), want)
	}
}
