package history

import "testing"

func TestSubjectsOfEarlierReleases(t *testing.T) {
	for text, want := range map[string]Subject{
		"partition a-1/2 <-> b-1":           {A: "a-1/2", B: "b-1"},
		"delay a-1 -> b-1 latency 1s":       {A: "a-1", B: "b-1", OneWay: true},
		"rule r1: lost-response on Decrypt": {Effect: "lost-response"},
		"a-1/2 is killed":                   {A: "a-1/2"},
		"a node is added: a-1":              {A: "a-1"},
		"replication is paused in a-1":      {A: "a-1"},
		"lag profile slow: delays":          {},
	} {
		if got := parseSubject(&Mark{Text: "begun: " + text, ID: 1, Place: "a-1"}); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
	}
}
