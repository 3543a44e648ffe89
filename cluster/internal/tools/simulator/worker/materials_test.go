package main

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/control"
)

func TestStrandedMaterial(t *testing.T) {
	member := func(region string, held ...string) control.KeyState {
		shared := &control.SharedState{Account: "1", Origin: "AWS_KMS"}
		return control.KeyState{Region: region, KeyID: "k", Shared: shared, Own: &control.OwnState{State: "Enabled", Held: held}}
	}
	for name, test := range map[string]struct {
		change func(other *control.KeyState)
		want   string
	}{
		"lacking":         {func(*control.KeyState) {}, "west lacks the key material m2 of east"},
		"holding":         {func(s *control.KeyState) { s.Own.Held = []string{"m1", "m2"} }, ""},
		"deleted":         {func(s *control.KeyState) { s.Own.State = "Deleted" }, ""},
		"imported":        {func(s *control.KeyState) { s.Shared.Origin = "EXTERNAL" }, ""},
		"another key":     {func(s *control.KeyState) { s.KeyID = "other" }, ""},
		"another account": {func(s *control.KeyState) { s.Shared.Account = "2" }, ""},
	} {
		other := member("west", "m1")
		test.change(&other)
		got := strandedMaterial([]control.KeyState{member("east", "m1", "m2"), other})
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
