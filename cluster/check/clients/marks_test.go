package clients

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/history"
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
	undeclared.Outcome = history.Rejected
	undeclared.Code = "TagException"
	advance := func(at, until int64) history.Mark {
		return history.Mark{Kind: history.KindClock, At: at, Until: until, By: 15 * day}
	}
	twoAdvances := []history.Mark{advance(10, 20), advance(30, 40)}
	notFound := call("c", region, "", "DescribeKey", 100, 101, named, history.Response{})
	notFound.Outcome = history.Rejected
	notFound.Code = "NotFoundException"
	deletedAt100 := []history.Entry{create, pendingAt100[1], notFound}
	dated := []history.Entry{create, call("c", region, "", "ScheduleKeyDeletion", 50, 51, named, shown(statePending))}
	dated[0].Response.Created = 1e9
	dated[1].Response.Deletion = 1e9 + int64((40 * day).Seconds())
	slowWithoutMajority := []history.Mark{
		history.ScheduledFault{Kind: "skew", Parameters: map[string]string{"by": "-960h"}}.Mark(1),
		{Kind: "partition", At: 2, Until: 12},
	}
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
		"an advance, but not a slow clock": {deletedAt100, slowWithoutMajority, twoAdvances},
		"an advance among missing faults":  {dated, nil, []history.Mark{{Kind: history.KindBypass, At: 10, Until: 20}}},
		"a rule among missing faults": {
			[]history.Entry{create, undeclared}, nil, []history.Mark{{Kind: history.KindBypass, At: 3, Until: 20}},
		},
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
