package clockvote

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

const (
	s = time.Second
	m = time.Minute
	h = time.Hour
)

// fresh returns the ballot of a node that has just started, and whose clock is wrong by off.
func fresh(off time.Duration) Ballot { return Ballot{Clock: At(now.Add(off))} }

func (b Ballot) kept(off time.Duration) Ballot {
	b.Kept = now.Add(off)
	return b
}

func jumped(b Ballot) Ballot {
	b.Jumped = true
	return b
}

// distant returns the ballot of a right clock that was read over a link with the given one-way delay.
func distant(delay time.Duration) Ballot {
	return Ballot{Clock: Interval{now.Add(-delay), now.Add(delay)}}
}

func TestCount(t *testing.T) {
	final := Result{Time: now, Agreed: true, Final: true}
	agreed := Result{Time: now, Agreed: true}
	undecided := Result{Time: now.Add(-h)}
	for _, tc := range []struct {
		name    string
		quorum  int
		ballots []Ballot
		want    Result
	}{
		{"a single node", 1, []Ballot{fresh(0)}, final},
		{"the kept time is no second node", 2, []Ballot{fresh(0).kept(0)}, Result{}},
		{"a fast clock is outvoted", 2, []Ballot{fresh(h), fresh(0), fresh(0)}, final},
		{"a slow clock is outvoted", 2, []Ballot{fresh(-h), fresh(0), fresh(0)}, final},
		{"the kept time is outvoted", 2, []Ballot{fresh(0).kept(-h), fresh(0).kept(-h), fresh(-h).kept(-h)}, final},
		{"five minutes apart", 2, []Ballot{fresh(5 * m), fresh(0)}, agreed},
		{"more than that", 2, []Ballot{fresh(5*m + s), fresh(0)}, Result{Time: now}},
		{"three different clocks", 2, []Ballot{fresh(-h), fresh(0), fresh(h)}, Result{Time: now}},
		{"the kept time picks among agreeing clocks", 2, []Ballot{fresh(-m).kept(0), fresh(0)}, agreed},
		{"the kept time breaks a tie", 2, []Ballot{jumped(fresh(h).kept(0)), fresh(0)}, agreed},
		{"so does a peer's", 2, []Ballot{fresh(0), fresh(-h).kept(0)}, agreed},
		{"a short sleep counts in a tie", 2, []Ballot{fresh(0).kept(-4 * m), fresh(-h)}, agreed},
		{"a paused machine has lost time", 2, []Ballot{fresh(-h).kept(-h), fresh(0).kept(0)}, agreed},
		{"the kept time backs neither", 2, []Ballot{fresh(0).kept(-2 * h), fresh(-h)}, undecided},
		{"a sleep as long as the error", 2, []Ballot{jumped(fresh(0).kept(-h)), jumped(fresh(-h).kept(-h))}, undecided},
		{"two of five and the kept time", 3, []Ballot{fresh(0).kept(0), fresh(0), fresh(-h)}, agreed},
		{"one of five and the kept time", 3, []Ballot{fresh(0).kept(0), fresh(-h), fresh(-h)}, undecided},
		{"one machine has one time", 2, []Ballot{fresh(0), distant(s / 10), distant(s / 10)}, final},
		{"a slow link loses no kept time", 2, []Ballot{fresh(0).kept(0), distant(2 * s), distant(2 * s)}, final},
		{
			"a slow link hides no fast clock", 2,
			[]Ballot{fresh(s), distant(2 * s)},
			Result{Time: now.Add(-2 * s), Agreed: true, Final: true},
		},
	} {
		if diff := cmp.Diff(tc.want, Count(tc.ballots, tc.quorum)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.name, diff)
		}
	}
}

func TestJudge(t *testing.T) {
	for _, tc := range []struct {
		quorum int
		others []time.Duration
		want   Verdict
	}{
		{1, nil, Confirmed},
		{2, nil, Unknown},
		{2, []time.Duration{5 * m, h}, Confirmed},
		{2, []time.Duration{6 * m, 6 * m}, Outvoted},
		{2, []time.Duration{h}, Disputed},
		{2, []time.Duration{h, -h}, Disputed},
		{3, []time.Duration{0, -h, -h, -h}, Outvoted},
	} {
		var others []Interval
		for _, off := range tc.others {
			others = append(others, At(now.Add(off)))
		}
		if got := Classify(At(now), time.Time{}, others, tc.quorum); got != tc.want {
			t.Errorf("beside %v, with a quorum of %d: got standing %d, want %d", tc.others, tc.quorum, got, tc.want)
		}
	}
}

func TestJudgeWithKeptTime(t *testing.T) {
	for _, tc := range []struct {
		name   string
		quorum int
		kept   time.Duration
		others []time.Duration
		want   Verdict
	}{
		{"a jump away from the only peer", 2, -h, []time.Duration{-h}, Outvoted},
		{"the peer has jumped", 2, 0, []time.Duration{h}, Disputed},
		{"a jump of five minutes", 2, 5 * m, []time.Duration{6 * m}, Disputed},
		{"the kept time backs neither", 2, -h, []time.Duration{h}, Disputed},
		{"a sleep without peers", 2, -h, nil, Unknown},
		{"a sleep of the majority", 2, -h, []time.Duration{0, -h}, Confirmed},
		{"one of five and the kept time", 3, -h, []time.Duration{0, -h}, Disputed},
		{"two of five and the kept time", 3, -h, []time.Duration{-h, -h}, Outvoted},
	} {
		var others []Interval
		for _, off := range tc.others {
			others = append(others, At(now.Add(off)))
		}
		if got := Classify(At(now), now.Add(tc.kept), others, tc.quorum); got != tc.want {
			t.Errorf("%s: got standing %d, want %d", tc.name, got, tc.want)
		}
	}
}
