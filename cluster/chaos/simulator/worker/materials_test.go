package main

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestStrandedMaterial(t *testing.T) {
	member := func(region string, held ...string) adminapi.KeyState {
		shared := &adminapi.SharedState{Account: "1", Origin: "AWS_KMS"}
		return adminapi.KeyState{Region: region, KeyID: "k", Shared: shared, Own: &adminapi.OwnState{State: "Enabled", Held: held}}
	}
	for name, test := range map[string]struct {
		change func(other *adminapi.KeyState)
		want   string
	}{
		"lacking":         {func(*adminapi.KeyState) {}, "west lacks the key material m2 of east"},
		"holding":         {func(s *adminapi.KeyState) { s.Own.Held = []string{"m1", "m2"} }, ""},
		"deleted":         {func(s *adminapi.KeyState) { s.Own.State = "Deleted" }, ""},
		"imported":        {func(s *adminapi.KeyState) { s.Shared.Origin = "EXTERNAL" }, ""},
		"another key":     {func(s *adminapi.KeyState) { s.KeyID = "other" }, ""},
		"another account": {func(s *adminapi.KeyState) { s.Shared.Account = "2" }, ""},
	} {
		other := member("west", "m1")
		test.change(&other)
		got := strandedMaterial([]adminapi.KeyState{member("east", "m1", "m2"), other})
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
