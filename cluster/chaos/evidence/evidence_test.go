package evidence

import (
	"slices"
	"strconv"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
)

func TestViolatedKeys(t *testing.T) {
	const (
		multi   = "mrk-0123456789abcdef0123456789abcdef"
		single  = "11111111-2222-3333-4444-555555555555"
		request = "99999999-2222-3333-4444-555555555555"
	)
	got := violatedKeys([]clients.Verdict{
		{Checker: "logged", Violation: "DisableKey of key " + single + " was acknowledged as request " + request},
		{Checker: "replicated", Violation: "000000000000/" + multi + " has two primaries"},
		{Checker: "fresh", Violation: "an alias is stale", Example: []history.Entry{
			{Request: history.Request{Alias: "alias/a", Target: "new"}},
			{Request: history.Request{Alias: "alias/a"}, Response: history.Response{Key: "old"}},
			{Request: history.Request{Key: multi}},
		}},
	})
	if want := []string{single, multi, "new", "old"}; !slices.Equal(got, want) {
		t.Errorf("got the keys %q, want %q", got, want)
	}
}

func TestEveryKeyOfTheSummaryHasEvents(t *testing.T) {
	var many clients.Verdict
	many.Violation = "a list is stale"
	for i := range 2 * maxViolatedKeys {
		many.Example = append(many.Example, history.Entry{Request: history.Request{Key: strconv.Itoa(i)}})
	}
	got := violatedKeys([]clients.Verdict{many, {Checker: "settled", Violation: "key " + summarizedKey + " is waiting"}})
	if !slices.Contains(got, summarizedKey) {
		t.Errorf("got the keys %q, which lack that of the second checker", got)
	}
}
