package cli

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

func TestViolatedKeys(t *testing.T) {
	const (
		multi   = "mrk-0123456789abcdef0123456789abcdef"
		single  = "11111111-2222-3333-4444-555555555555"
		request = "99999999-2222-3333-4444-555555555555"
	)
	got := violatedKeys([]clients.Verdict{
		{Violation: "DisableKey of key " + single + " was acknowledged as request " + request},
		{Violation: "000000000000/" + multi + " has two primaries"},
		{Violation: "an alias is stale", Example: []history.Entry{
			{Ask: history.Request{Alias: "alias/a", Target: "new"}},
			{Ask: history.Request{Alias: "alias/a"}, Answer: history.Response{Key: "old"}},
			{Ask: history.Request{Key: multi}},
		}},
	})
	if want := []string{single, multi, "new", "old"}; !slices.Equal(got, want) {
		t.Errorf("got the keys %q, want %q", got, want)
	}
}
