package scenario_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

func TestThrottleStepSaysHowToGetQuotas(t *testing.T) {
	for step, want := range map[string]string{
		"throttle aws":          "with --world cluster",
		"meridian throttle aws": "with --world cluster",
		"throttle us-east-1":    "rule add throttle is available only",
	} {
		_, err := scenario.Parse("test", "title t\n"+step)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want %q", step, err, want)
		}
	}
}
