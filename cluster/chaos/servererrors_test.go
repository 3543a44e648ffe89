package chaos

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

func TestRepeatedServerErrors(t *testing.T) {
	const east, west = "us-east-1", "eu-west-1"
	type run struct {
		attempts []Attempt
		faults   []Applied
		history  history.History
	}
	fault := func(kind Kind, end int64, places ...string) func(*run) {
		return func(r *run) { r.faults = []Applied{{Fault: Fault{Kind: kind, Places: places}, Begin: 1e9, End: end}} }
	}
	withoutWrites := func(from, to int64) func(*run) {
		return func(r *run) {
			within := func(e history.Entry) bool { return from <= e.End && e.End <= to }
			r.history.Entries = slices.DeleteFunc(r.history.Entries, within)
		}
	}
	for name, tc := range map[string]struct {
		change    func(*run)
		undecided bool
	}{
		"no fault":                    {func(*run) {}, true},
		"a partition between Regions": {fault(Cut, 30e9, east, west), true},
		"a node of another Region":    {fault(Kill, 30e9, west+"/leader"), true},
		"a fault that is long over":   {fault(Kill, 4e9, east+"/leader"), true},
		"a fault that has just ended": {fault(Kill, 6e9, east+"/leader"), false},
		"a clock advance":             {fault(Clock, 30e9), false},
		"a fault rule":                {fault(LostResponse, 30e9, east), false},
		"other writes pause":          {withoutWrites(12e9, 13e9), false},
		"other writes stop":           {withoutWrites(15e9, 60e9), false},
		"other writes begin later":    {withoutWrites(0, 10e9), false},
		"only twice":                  {func(r *run) { r.attempts[1].Status = http.StatusBadRequest }, false},
		"different operations":        {func(r *run) { r.attempts[1].Operation = "DisableKey" }, false},
		"at a single node":            {func(r *run) { r.attempts[1].throughGateway = false }, false},
		"all at once":                 {func(r *run) { r.attempts[2].Start = 10e9 }, false},
		"far apart":                   {func(r *run) { r.attempts[2].End = 22e9 }, false},
	} {
		var r run
		for start := int64(10e9); start <= 14e9; start += 2e9 {
			r.attempts = append(r.attempts, Attempt{
				Operation: "ReplicateKey", Start: start, End: start + 1e9, Status: http.StatusInternalServerError,
				region: east, throughGateway: true,
			})
		}
		for end := int64(0); end < 30e9; end += 5e8 {
			write := history.Entry{Region: east, Operation: "CreateKey", End: end, Outcome: history.OK}
			r.history.Entries = append(r.history.Entries, write)
		}
		tc.change(&r)

		got := repeatedServerErrors(r.attempts, r.faults, &r.history)
		const want = "ReplicateKey got status 500 in us-east-1 3 times from 10.000 s to 15.000 s"
		if (got != "") != tc.undecided || (tc.undecided && !strings.HasPrefix(got, want)) {
			t.Errorf("%s: got %q, want undecided: %t", name, got, tc.undecided)
		}
	}
}
