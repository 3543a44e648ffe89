package rules

import (
	"strings"
	"testing"
)

func TestFirstAttemptsSpareRetries(t *testing.T) {
	// Each word is a request's body. A "+" marks a retry by the SDK.
	for requests, want := range map[string]string{
		"a a+ a+":   "x..",
		"a a+ a a+": "x.x.",
		"a a a b":   "x..x", // the application retries
		"a b a+ b":  "xx..",
		"a+":        ".", // the first attempt preceded the rule
	} {
		s := newSet(t, Rule{Effect: Throttle, Attempts: AttemptsFirst})
		var got strings.Builder
		for word := range strings.FieldsSeq(requests) {
			body, retry := strings.CutSuffix(word, "+")
			req := request(body)
			req.Retry = retry
			got.WriteString(map[bool]string{true: "x", false: "."}[s.Decide(req).Fault != nil])
		}
		if got.String() != want {
			t.Errorf("%s: got %s, want %s", requests, got.String(), want)
		}
	}
}
