package faultspec

import (
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func parseLine(line string, where Where) (Fault, error) {
	words, err := Split(line)
	if err != nil {
		return Fault{}, err
	}
	return Parse(words, where)
}

func mustParse(t *testing.T, line string) Fault {
	t.Helper()
	f, err := parseLine(line, AnySchedule)
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return f
}

// spellings lists, by its short form, other ways to write a fault.
var spellings = map[string][]string{
	"cut a b for 5s":                        {"meridian partition a b --for 5s # why", "partition --for=5s a b --one-way=false"},
	"one-way a b":                           {"partition a b --one-way", "partition --one-way a b", "cut a -> b", "one-way a -> b"},
	"delay a b by 2s":                       {"delay a b --latency 2s", "delay a b 2s", "delay a b --latency 1s --latency '2s'"},
	"delay a b by 2s --jitter 2s --one-way": {"delay a -> b --jitter 2s --latency 2s"},
	"drop a b p 1":                          {"drop a b --probability 1", "drop a b --p 1", "drop a b 1", "drop a b 1 --p 1"},
	"wipe-broker":                           {"wipe broker"},
	"clock ahead 400d":                      {"clock advance 400d"},
	"roll a":                                {"restart a --rolling", "restart --rolling a"},
	"skew a/1 by -1h":                       {"skew a/1 --by -1h"},
	"lag by 2s":                             {"lag set --latency 2s"},
	"lag aws-like":                          {"lag set aws-like"},
	"lag by 0s --class status --link a,b --one-way": {"lag status 0s a -> b"},
	"outage a b mode hang":                          {"rule add outage --region a,b --mode hang", "rule add --regions a outage --region b mode hang"},
	`error --message 'it'"'"'s #1'`:                 {`rule add error --message "it's #1"`},
}

func TestSpellings(t *testing.T) {
	for short, others := range spellings {
		for _, line := range others {
			if got := mustParse(t, line); got.String() != short || !reflect.DeepEqual(got, mustParse(t, short)) {
				t.Errorf("%s: got %s, want %s", line, got, short)
			}
		}
	}
}

func TestParseErrors(t *testing.T) {
	for line, want := range map[string]string{
		"--for 1s":                      "expected a fault",
		"partiton a b":                  "did you mean partition?",
		"stop a":                        "stop is available only as a command",
		"heal":                          "heal is available only as a command and in a scenario",
		"meridian throttle aws":         "only as a command",
		"lag set ./mine.yaml":           "only as a command",
		"flap a b 3":                    "flap with --count is available only in a scenario",
		"kill a/1,a/2":                  "separate the nodes with spaces",
		"pause a/1, a/2":                "separate the nodes with spaces",
		"rule add fail":                 "or rule add short-page",
		"delay a b":                     "delay needs --latency; usage: delay A B --latency D [--jitter D]",
		"delay a b --latncy 1s":         "did you mean --latency?",
		"delay a b --latency":           "missing value",
		"delay a b 0s":                  "must not be 0",
		"delay a b 11m":                 "between 0s and 10m0s",
		"delay a b 1s --jitter 2s":      "at most --latency",
		"delay a b 1s --jitter -1s":     "negative",
		"partition a b c":               `does not accept "c"`,
		"drop a b --p 0.1 one-way":      "did you mean --one-way?",
		"drop a b --p c p 0.1":          `does not accept "c"`,
		"delay a b c --latency 1s":      `does not accept "c"`,
		"lag c --profile aws-like":      `does not accept "c"`,
		"lag c 1s --class status":       `does not accept "c"`,
		"error --count c --count 1":     `does not accept "c"`,
		"clock advance c ahead 1h":      `does not accept "c"`,
		"lag status c --latency 1s":     `does not accept "c"`,
		"partition a b --for 0s":        "greater than zero",
		"partition a b --one-way=no":    "not true or false",
		"partition 'a b":                "not closed",
		"clock advance":                 "needs a value",
		"clock advance 1ms":             "between 1s and",
		"error --region for 1s":         "missing value",
		"error --operation Decript":     "unknown operation",
		"error --skip x":                "invalid skip",
		"error --count 0":               "invalid count",
		"error --message \x1b[2J":       "control character",
		"lag set":                       "either a profile or --latency",
		"lag set instant --latency 1s":  "either a profile or --latency",
		"lag set --latency 1s --link a": "two Regions",
		"lag set --latency 8d":          "exceeds the maximum",
		"lag statsu 1s":                 "did you mean status?",
		"lag aliases 1s a b":            "within a Region",
	} {
		if _, err := parseLine(line, AnySchedule); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", line, err, want)
		}
	}
}

func TestLaterValueOverridesOneOfItsType(t *testing.T) {
	for line, want := range map[string]string{
		"delay a b 2s --latency 2000ms":       "delay a b 2000ms",
		"delay a b --latency 0s --latency 3s": "delay a b 3s",
		"delay a b by 1s 5s":                  "delay a b 1s",
		"drop a b 0.1 --probability 0.10":     "drop a b 0.10",
		"drop a b --p 0 --p 1":                "drop a b 1",
		"error --count 0 --count 2":           "error --count 2",
		"error --message a --message b":       "error --message b",
		"lag all 1s --class status":           "lag status 1s",
		"lag adversarial --profile aws-like":  "lag aws-like",
	} {
		got, err := parseLine(line, AnySchedule)
		if err != nil {
			t.Errorf("%q: %v", line, err)
		} else if !maps.Equal(got.Values, mustParse(t, want).Values) {
			t.Errorf("%q: got %v, want the values of %q", line, got.Values, want)
		}
	}
}

func TestRuleHasEveryFlag(t *testing.T) {
	got := mustParse(t, "rule add error --region a,b --operation Sign --operation Verify --account 111122223333 "+
		"--caller arn:aws:iam::111122223333:root --key alias/k --skip 1 --count 2 --probability 0.5 --seed 7 "+
		"--attempts all --error ServiceUnavailable --message m").Rule()
	want := rules.Rule{
		Effect: rules.Error, Region: "a,b", Operation: "Sign,Verify", Account: "111122223333",
		Caller: "arn:aws:iam::111122223333:root", Key: "alias/k", Skip: 1, Count: 2, Probability: 0.5, Seed: 7,
		Attempts: "all", Error: "ServiceUnavailable", Message: "m",
	}
	if got != want {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func TestLagChangesProfile(t *testing.T) {
	var active lagprofile.Profile
	preset, _ := lagprofile.Preset("aws-like")
	second := lagprofile.Fixed(time.Second)
	for line, want := range map[string]lagprofile.Profile{
		"lag set aws-like":     preset,
		"lag all 1s":           active.With(lagprofile.Link{}, true, "", second),
		"lag status 1s a -> b": active.With(lagprofile.Link{From: "a", To: "b"}, false, lagprofile.Status, second),
	} {
		lag, err := mustParse(t, line).Lag()
		if got := lag.Apply(active); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: profile = %+v, %v; want %+v", line, got, err, want)
		}
	}
}

// FuzzParse checks that parsing never panics, and that a quoted word survives Split.
func FuzzParse(f *testing.F) {
	for _, others := range spellings {
		f.Add(others[0])
	}
	f.Fuzz(func(t *testing.T, line string) {
		_, _ = parseLine(line, AnySchedule)
		_, _ = parseLine(line, Scenario)
		word := "x" + strings.ToValidUTF8(line, "")
		if words, err := Split(quote(word)); err != nil || len(words) != 1 || words[0] != word {
			t.Errorf("%q became %q: %v", word, words, err)
		}
	})
}

func TestSplitEscapesAsShell(t *testing.T) {
	for line, want := range map[string]string{
		`"a \"b\""`: `a "b"`,
		`'it'\''s'`: `it's`,
		`a\ \#b`:    `a #b`,
		`"a\b\\"`:   `a\b\`,
		`'a\'`:      `a\`,
		`a\\b # c\`: `a\b`,
		`a\`:        `a\`,
	} {
		for _, text := range []string{line, quote(want)} {
			if got, err := Split(text); err != nil || len(got) != 1 || got[0] != want {
				t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
			}
		}
	}
}
