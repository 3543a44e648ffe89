package view

import (
	"strings"
	"testing"
)

func TestAdviceClaimsOnlyWhatIsKnownOfTheLeader(t *testing.T) {
	for nodes, want := range map[string]string{
		"mrr": "the other nodes follow it as their leader",
		"rus": "east may have no leader",
		"uss": "east has no leader",
	} {
		r := regionOf("east", nodes)
		if got := r.advice(nil)[0].Problem; !strings.Contains(got, want) {
			t.Errorf("%s: the advice is %q, want %q", nodes, got, want)
		}
	}
}
