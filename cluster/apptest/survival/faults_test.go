package survival

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

func TestClassifyFaults(t *testing.T) {
	// The results are the name, the impaired Region, and whether the fault reaches eu-west-1, is a rule, is
	// transient, changes keys and is an initial fault.
	for line, want := range map[string]string{
		"0s kill us-east-1 for 1s":                  "outage of us-east-1 (killed nodes)|us-east-1|.....",
		"0s pause us-east-1/majority for 1s":        "outage of us-east-1 (paused nodes)|us-east-1|.....",
		"0s outage eu-west-1 mode fail for 1s":      "outage of eu-west-1 (errors)|eu-west-1|xx...",
		"0s kill us-east-1/2 for 1s":                "kill|us-east-1|.....",
		"0s isolate us-east-1/leader for 1s":        "isolate|us-east-1|.....",
		"0s isolate us-east-1 for 1s":               "isolate||.....",
		"0s cut us-east-1/1 us-east-1/2 for 1s":     "cut|us-east-1|.....",
		"0s cut us-east-1 eu-west-1 for 1s":         "cut||x....",
		"0s move-primary us-east-1":                 "move-primary||x..x.",
		"0s clock ahead 1h":                         "clock||x..x.",
		"0s lost-response us-east-1 count 1 for 1s": "lost-response|us-east-1|.xx..",
		"0s throttle us-east-1 count 1 for 1s":      "throttle|us-east-1|.xx.x",
		"0s error us-east-1 for 1s":                 "error|us-east-1|.xx..",
		"1s error us-east-1 count 1 for 1s":         "error|us-east-1|.xx..",
		"0s latency us-east-1 by 1s for 1s":         "latency|us-east-1|.x...",

		"0s outage us-east-1 attempts all for 1s":      "outage of us-east-1 (errors)|us-east-1|.x...",
		"0s outage us-east-1 p 1 for 1s":               "outage of us-east-1 (errors)|us-east-1|.x...",
		"0s outage us-east-1 attempts first for 1s":    "partial outage|us-east-1|.xx..",
		"0s outage us-east-1 p 0.5 for 1s":             "partial outage|us-east-1|.xx..",
		"0s outage us-east-1 mode hang count 1 for 1s": "partial outage|us-east-1|.x...",

		"0s rule add outage --region us-east-1 --operation Sign --for 1s": "partial outage|us-east-1|.xx..",
		"0s rule add outage --region us-east-1 --key alias/a --for 1s":    "partial outage|us-east-1|.xx..",
	} {
		f := schedule(t, line)[0]
		var got strings.Builder
		fmt.Fprintf(&got, "%s|%s|", kindName(f), impaired(f))
		for _, is := range []bool{reaches(f)(west), isRule(f), isTransient(f), changesKeys(f), isInitial(f)} {
			got.WriteString(map[bool]string{true: "x", false: "."}[is])
		}
		if got.String() != want {
			t.Errorf("%s: got %s, want %s", line, got.String(), want)
		}
	}
}

func TestInitialRuleKeepsFilters(t *testing.T) {
	s, err := chaos.ParseSchedule("0s rule add error --region us-east-1 --operation Sign --count 2 --attempts all --for 1s")
	if err != nil {
		t.Fatal(err)
	}
	want := rules.Rule{Effect: rules.Error, Region: "us-east-1", Operation: "Sign", Count: 2, Attempts: "all", Seed: 7}
	if got := initialRule(s[0], 7); got != want {
		t.Errorf("got %#v, want %#v", got, want)
	}
}
