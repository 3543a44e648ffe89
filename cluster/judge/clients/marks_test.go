package clients

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// TestMarksExcuse adds marks to histories that are violations without them.
func TestMarksExcuse(t *testing.T) {
	const region = "us-east-1"
	named := history.Request{Key: "k"}
	shown := func(state string) history.Response { return history.Response{Key: "k", State: state} }
	create := call("c", region, "", "CreateKey", 1, 2, history.Request{}, shown(stateEnabled))
	pendingAt100 := []history.Entry{
		create,
		call("c", region, "", "ScheduleKeyDeletion", 3, 4, named, shown(statePending)),
		call("c", region, "", "DescribeKey", 100, 101, named, shown(statePending)),
	}
	undeclared := call("c", region, "", "DescribeKey", 3, 4, named, history.Response{})
	undeclared.Outcome = history.Fault
	undeclared.Code = "TagException"
	advance := func(at, until int64) history.Mark {
		return history.Mark{Kind: history.KindClock, At: at, Until: until, By: 15 * day}
	}
	twoAdvances := []history.Mark{advance(10, 20), advance(30, 40)}
	notFound := call("c", region, "", "DescribeKey", 100, 101, named, history.Response{})
	notFound.Outcome = history.Fault
	notFound.Code = "NotFoundException"
	deletedAt100 := []history.Entry{create, pendingAt100[1], notFound}
	skewAndPartition := func(by string, partitionAt int64) []history.Mark {
		begun := history.ScheduledFault{Text: "skew", Kind: "skew", Parameters: map[string]string{"by": by}}
		ended := begun
		ended.Ended = true
		partition := history.Mark{Kind: "partition", At: partitionAt, Until: partitionAt + 10}
		return []history.Mark{begun.Mark(1), ended.Mark(50), partition}
	}
	slowWithoutMajority := skewAndPartition("-960h", 2)
	for name, tc := range map[string]struct {
		entries          []history.Entry
		violated, excuse []history.Mark
	}{
		"advances that overlap":         {pendingAt100, twoAdvances, []history.Mark{advance(10, 35), advance(30, 40)}},
		"an advance before the write":   {pendingAt100, twoAdvances, []history.Mark{advance(3, 20), advance(30, 40)}},
		"an advance that has not ended": {pendingAt100, twoAdvances, []history.Mark{advance(10, 20), advance(30, 100)}},
		"a wrong clock": {
			pendingAt100, twoAdvances, append([]history.Mark{history.ScheduledFault{Kind: "skew"}.Mark(5)}, twoAdvances...),
		},
		"a slow clock, unless it is outvoted": {deletedAt100, skewAndPartition("-960h", 60), slowWithoutMajority},
		"a slow clock, but not a fast one":    {deletedAt100, skewAndPartition("960h", 2), slowWithoutMajority},
		"a slow clock, by as much as it lags": {deletedAt100, skewAndPartition("-1h", 2), slowWithoutMajority},
		"a rule that clients cannot see": {
			[]history.Entry{create, undeclared}, nil, []history.Mark{{Kind: history.KindBypass, ID: 1, At: 3}},
		},
	} {
		isViolated := func(marks []history.Mark) bool {
			h := historyOf(tc.entries...)
			h.Header.Detail = history.Detail
			h.Marks = marks
			return len(check(h, Options{}, true).violations) > 0
		}
		if without, with := isViolated(tc.violated), isViolated(tc.excuse); !without || with {
			t.Errorf("%s: violated without the excuse: %t, with it: %t", name, without, with)
		}
	}
}
